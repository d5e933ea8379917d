import { AsyncResource } from 'node:async_hooks';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import { LockError, quote } from '../../common/errors/errors.js';
import type { Timer } from '../../common/time/clock.js';
import { enclosingScopes } from '../../core/context/context.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { guardSignalOf, HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import { hasClientLeft, isOpen } from '../../nest/handlers/handler-response.js';
import { hasProducedAll } from '../../nest/internals/node-stream.js';
import { isGenerator, IterableProducer } from '../../nest/streams/iterable-producer.js';
import type { Producer, StreamEnd } from '../../nest/streams/producer.js';
import { WebProducer } from '../../nest/streams/web-producer.js';
import type { RunningCall } from './guarded-call.js';

/** How long a stream without a reader keeps its lock, and the interval between checks of its reader. */
const UNREAD_MS = 1_000;

/**
 * Keeps one lock until a producer has ended. A reader cannot see the lease's signal and may be a remote client, so a
 * stream that waits for it fails once that signal has aborted or, without `atMost`, after one TTL without progress. A
 * producer that is working keeps the lock, like any other running work.
 */
export class StreamWatcher {
  private readonly held: HeldLease | undefined;
  /** Once-per-key work is left to finish. After an abort, its end would not show whether it is done. */
  private readonly isOnce = enclosingScopes().some(({ lease }) => lease.observer);
  private timer: Timer | undefined;
  private unfollow: (() => void) | undefined;
  private progress = 0;
  /** The last time at which the stream advanced, or worked for a reader. */
  private progressMs: number;
  private isLost = false;

  /** @param isBody true for a Response or an iterable, whose end alone shows whether it has noticed an abort */
  constructor(
    private readonly producer: Producer,
    private readonly running: RunningCall,
    private readonly isBody: boolean,
    private readonly onEnd: () => void,
  ) {
    this.held = running.lease instanceof HeldLease ? running.lease : undefined;
    this.progressMs = running.context.clock.now();
  }

  start(): void {
    const { lease } = this.running;
    // A producer may see an abort through the signal of another lease, and then end early without an error.
    if (!this.isBody) internalSignalOf(lease);
    this.unfollow = this.producer.follow('guard', (end, error) => this.end(end, error));
    this.watch();
    onceAborted(guardSignalOf(lease), this.onAbort);
    // That signal cannot report a loss once something else has aborted it.
    for (const hold of this.held?.holdsByKey.values() ?? []) hold.onLoss(this.onAbort);
    if (lossOf(lease)) this.onAbort();
  }

  private watch(): void {
    const check = (): void => {
      const { state, response, failure } = this.producer;
      if (state === 'unread' && (failure || !isOpen(response))) return this.end('left');
      this.watch();
      this.checkProgress();
    };
    this.timer = this.running.context.clock.setTimer(check, UNREAD_MS, true);
  }

  /** The reader gets the reason as an error, so a job run around the call must count as having read the signal. */
  private readonly readAbortReason = AsyncResource.bind(() => this.running.lease.signal.reason as Error);

  private readonly onAbort = (): void => {
    const { lease, call } = this.running;
    if (this.isLost || !this.unfollow) return;
    const loss = lossOf(lease);
    if (!loss) {
      internalSignalOf(lease);
      return this.checkProgress();
    }
    this.isLost = true;
    const fails = call.options.onLost === 'throw' && !(this.producer instanceof WebProducer);
    if (fails) this.producer.fail(loss, 'failed');
    // A body goes on after a loss, so only its end shows whether once-per-key work is done.
    if (fails || !this.isBody || !this.held?.observer) this.end('failed');
  };

  private checkProgress(): void {
    const { producer } = this;
    const { lease, call, context } = this.running;
    const { state, response, progress, failure } = producer;
    // Until the reply begins, an unread stream waits for the interceptors, not for its client.
    const awaitsReader = state === 'stalled' || (state === 'unread' && response?.headersSent === true);
    const nowMs = context.clock.now();
    if (!(awaitsReader || hasClientLeft(response)) || progress !== this.progress) this.progressMs = nowMs;
    this.progress = progress;
    const idleMs = Math.round(nowMs - this.progressMs);
    const isOverdue = idleMs >= Math.max(UNREAD_MS, ttlOf(lease));
    // Only buffered data is left, which needs no lock.
    if (state !== 'working' && hasProducedAll(producer.stream)) return this.end('complete');
    // The body of a cloned Response closes only together with the original.
    if (failure && isOverdue && this.isBody && producer instanceof WebProducer) return this.end('failed');
    // After a loss, closing the stream would release nothing.
    if (this.isLost) return;
    const { aborted } = guardSignalOf(lease);
    if (aborted && awaitsReader) return producer.fail(this.readAbortReason(), 'failed');
    if (aborted || !isOverdue || call.atMostMs !== undefined) return;
    if (!awaitsReader) return this.isOnce ? undefined : this.signalProducer(idleMs);
    const message = `The stream returned by ${call.site} has not been read for ${idleMs} ms, so it was closed to release ${quote(lease.key)}. Set atMost to allow longer pauses.`;
    context.log.warn(message);
    producer.fail(new LockError(message, { key: lease.key }), 'left');
  }

  /** A quiet feed looks like running work, so it keeps its lock. Its signal asks it to stop. */
  private signalProducer(idleMs: number): void {
    const { lease, call, context } = this.running;
    const message = `The stream returned by ${call.site} is still running ${idleMs} ms after its client has left, and was signalled to stop; ${quote(lease.key)} is held until it does. Pass currentLease().signal to its waits.`;
    context.log.warn(message);
    this.held?.abortSignal(new DOMException(message, 'AbortError'));
  }

  private end(seen: StreamEnd, thrown?: unknown): void {
    const { producer, held, unfollow } = this;
    const { lease, call, context } = this.running;
    if (!unfollow) return;
    const { end, error } = producer.failure ?? { end: seen, error: thrown };
    const hasLeft = hasClientLeft(producer.response);
    // A route may abort its own source, such as a `fetch`, when its client has left.
    const isAborted = (error as Error | undefined)?.name === 'AbortError' && hasLeft;
    const isUnread = producer instanceof IterableProducer && !producer.isRead;
    // A reply may be cut off without making the work fail, unless no code of the handler has run.
    const isUnstarted = isUnread && call.request && isGenerator(call.request.method);
    const isReply = !isUnstarted && (call.request ?? producer.response) !== undefined;
    if (end !== 'complete' && !(isReply && (end === 'left' || isAborted))) held?.observer?.onIncomplete();
    else if (isUnread && isGenerator(producer.stream) && hasLeft)
      held?.observer?.ifDone(() =>
        context.log.warn(
          `The client left before Nest had read the generator of ${call.site}, but ${quote(lease.key)} counts as done because the method has run. To repeat such a call, write the route as an async * method with OncePerKeyInterceptor.`,
        ),
      );
    this.unfollow = undefined;
    this.timer?.clear();
    forgetAbort(guardSignalOf(lease), this.onAbort);
    for (const hold of held?.holdsByKey.values() ?? []) hold.offLoss(this.onAbort);
    unfollow();
    this.onEnd();
  }
}

export function ttlOf(lease: Lease): number {
  if (!(lease instanceof HeldLease)) return Infinity;
  return Math.max(...[...lease.holdsByKey.values()].map(({ grant }) => grant.claim.ttlMs));
}

/** Does not count as a check by the work. */
export function lossOf(lease: Lease): Error | undefined {
  return lease instanceof HeldLease ? lease.loss : (lease.signal.reason as Error | undefined);
}
