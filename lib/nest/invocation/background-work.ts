import { settledWithin } from '../../common/timeouts.js';
import type { Clock } from '../../common/clock.js';
import { LockError } from '../../common/errors.js';
import type { ScheduledCall } from '../discovery/schedule.js';

/** A run that was claimed, so that nobody else will do it. */
export interface ClaimedRun {
  /** For a lock of its own. */
  isWaiting: boolean;
}

/** Work that nobody outside waits for: at the end of the application no more of it begins, and what runs may end. */
export class BackgroundWork {
  /** Why else a scheduled call must not run; for whoever knows who runs it instead. */
  objection: (call: ScheduledCall) => string | undefined = () => undefined;
  /** The one that the caller is part of. */
  claimedRun: () => ClaimedRun | undefined = () => undefined;
  /** Around each run of a schedule that may begin; for whoever keeps account of them, and may turn one away. */
  account: (call: ScheduledCall, run: () => Promise<unknown>) => Promise<unknown> = (_, run) => run();
  /** Hears that something did not run, and why. */
  leftOut: (site: string, why: string) => void = () => undefined;
  private readonly running = new Set<Promise<unknown>>();
  private readonly controller = new AbortController();
  private readonly ending = new AbortController();
  private draining: Promise<void> | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly limitMs: number,
  ) {}

  /** Aborts when no more may begin. */
  get closing(): AbortSignal {
    return this.controller.signal;
  }

  /** Aborts when what runs has ended, or has had its time. */
  get over(): AbortSignal {
    return this.ending.signal;
  }

  /** Why a call must not run, by a schedule or by hand; undefined when it may. */
  refusal(scheduled: ScheduledCall | undefined): string | undefined {
    if (this.closing.aborted) return 'the application is closing';
    return scheduled && this.objection(scheduled);
  }

  /** Runs something that the end of the application waits for. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const running = work();
    this.running.add(running);
    try {
      return await running;
    } finally {
      this.running.delete(running);
    }
  }

  /** Nothing begins from here on. Resolves when what runs has ended, or when it has had its time. */
  drain(): Promise<void> {
    return (this.draining ??= this.close());
  }

  private async close(): Promise<void> {
    this.controller.abort(new LockError('The application is closing.'));
    if (this.running.size > 0) {
      await settledWithin(this.clock, this.limitMs, Promise.allSettled(this.running));
    }
    this.ending.abort();
  }
}
