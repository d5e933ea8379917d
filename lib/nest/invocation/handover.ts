import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable } from 'rxjs';
import { forgetAbort, onceAborted } from '../../common/abort.js';
import type { Clock, Timer } from '../../common/clock.js';
import type { Lease } from '../../core/lease/lease.js';
import type { GuardRunner } from './guard-runner.js';
import type { GuardedCall } from './guarded-call.js';
import { pass, type Reading } from './pass.js';
import { whileRead } from './returned-stream.js';
import type { ScheduledCall } from '../discovery/schedule.js';

/** How long an Observable that nobody knew of beforehand keeps its lock for a first subscriber. */
const OFFER_MS = 1_000;

/**
 * Carries out a call of which nobody knows what it returns. A stream keeps the lock until it has been read. An Observable
 * is handed out together with the lock under which it was made: what the method found out before it returned still holds
 * when its first subscriber sets the work going; with a second lock for that, somebody else could come in between. Every
 * other subscription, and one that comes late, makes the whole call anew, each under a lock of its own.
 */
export function runOrHandOver(
  runner: GuardRunner,
  call: GuardedCall,
  scheduled: ScheduledCall | undefined,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const body = async (lease: Lease): Promise<unknown> => {
      const { clock } = runner;
      const { onLost } = call.options;
      const result = await call.body(lease);
      if (!isObservable(result)) {
        const read = whileRead(result, clock, lease, onLost);
        if (read) resolve(result);
        return read ?? result;
      }
      const reading: Reading = (last) => whileRead(last, clock, lease, onLost);
      const handover = new Handover(result, clock, lease, reading);
      resolve(handover.stream(ended, () => runner.observe(call)));
      return handover.over;
    };
    const guarded = { ...call, body };
    const ended = scheduled ? runner.runScheduled(guarded, scheduled) : runner.run(guarded);
    ended.then(resolve, reject);
  });
}

/** An Observable and the lock that was held when it was made, until one subscriber takes both, or none does. */
class Handover {
  /** Settles when the lock is needed no longer. */
  readonly over: Promise<void>;
  private isOffered = true;
  private end!: (outcome?: Promise<void>) => void;
  private readonly timer: Timer;
  /** In the scope of the lock, which is not that of the subscriber. */
  private readonly inScope = new AsyncResource('nestjs-interlock.handover');

  constructor(
    private readonly source: Observable<unknown>,
    clock: Clock,
    private readonly lease: Lease,
    private readonly reading: Reading,
  ) {
    this.over = new Promise((resolve) => {
      this.end = resolve;
    });
    this.timer = clock.setTimer(this.withdraw, OFFER_MS, true);
    onceAborted(lease.signal, this.withdraw);
  }

  /** @param ended settles when the lock has been given back */
  stream(ended: Promise<unknown>, anew: () => Observable<unknown>): Observable<unknown> {
    return new Observable((subscriber) => {
      // lost before it was offered, or so lately that nobody has told yet
      if (this.isOffered && this.lease.signal.aborted) this.withdraw();
      if (!this.isOffered) return anew().subscribe(subscriber);
      this.close();
      ended.then(
        () => subscriber.complete(),
        (error: unknown) => subscriber.error(error),
      );
      const gone = new AbortController();
      // before the source is subscribed to: its first value may be all that the subscriber wanted
      subscriber.add(() => gone.abort());
      const { source, reading } = this;
      this.end(this.inScope.runInAsyncScope(() => pass(source, subscriber, gone.signal, { reading })));
      return undefined;
    });
  }

  private readonly withdraw = (): void => {
    this.close();
    this.end();
  };

  private close(): void {
    this.isOffered = false;
    this.timer.clear();
    forgetAbort(this.lease.signal, this.withdraw);
  }
}
