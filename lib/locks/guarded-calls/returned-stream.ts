/** Holds a lock while a stream returned by a guarded method is being read. */
import { AsyncResource } from 'node:async_hooks';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Timer } from '../../common/time/clock.js';
import { LockError, quote } from '../../common/errors/errors.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { guardSignalOf, HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import { isStreamedBody, isWebResponse } from '../../nest/internals/streamed-results.js';
import { returnedFiles } from '../../nest/handlers/abandoned-call.js';
import type { HandlerCall } from '../../nest/handlers/handler-call.js';
import { isClosed, rawResponseOf } from '../../nest/handlers/handler-response.js';
import { isStreamedBy, unobservedRoutes } from '../../nest/handlers/streamed-route.js';
import type { RunningCall } from './guarded-call.js';
import { IterableSource } from './iterable-source.js';
import { streamSourceOf, type StreamSource } from './stream-source.js';

/** How long a stream without a reader keeps its lock, and the interval between checks of its reader. */
const UNREAD_MS = 1_000;

const warned = new WarnOnce<object>();

/**
 * Returns undefined unless the result is an unfinished stream. Otherwise resolves when the lock can be released: the
 * stream has closed, failed or has no reader, or the lock is lost.
 *
 * @param released settles when the lock has been released
 */
export function awaitStreamRead(
  result: unknown,
  running: RunningCall,
  released: Promise<unknown>,
): Promise<void> | undefined {
  const route = running.call.route ?? running.call.request;
  const source =
    route && isStreamedBy(route, result) ? bodySourceOf(result, route, running) : streamSourceOf(result);
  if (!source) {
    if (!route && unobservedRoutes.has(running.call.site)) warnIfStreamed(result, running);
    return undefined;
  }
  const { lease, call } = running;
  const isResponse = isWebResponse(result);
  // Nothing has been sent yet, so the call can still throw, as it does for an ordinary result.
  if (isResponse && call.options.onLost === 'throw' && lossSignalsOf(lease).some(({ aborted }) => aborted))
    return undefined;
  if (lease instanceof HeldLease && (isResponse || source instanceof IterableSource))
    lease.observer?.onStreamedResult();
  return new Promise((resolve) => {
    new StreamWatcher(source, running, isResponse, () => {
      // The reader sees the end before the release, and may want the key again.
      if (lease instanceof HeldLease)
        for (const hold of lease.holdsByKey.values()) hold.announceRelease({ released });
      resolve();
    }).start();
  });
}

function bodySourceOf(
  result: Response | AsyncIterable<unknown>,
  route: HandlerCall,
  { context, call }: RunningCall,
): StreamSource | undefined {
  if (isWebResponse(result)) return streamSourceOf(result.body);
  if (isStream(result)) return streamSourceOf(result);
  if (Object.isExtensible(result)) return new IterableSource(result, route);
  if (warned.markIfNew(route.method))
    context.log.warn(
      `${call.site} returned a frozen async iterable, which is read after its lock is released. Return Readable.from(iterable) instead.`,
    );
  return undefined;
}

/** Streams are async iterables too, but their readers have other ways to read and stop them. */
function isStream(iterable: AsyncIterable<unknown>): boolean {
  return 'getReader' in iterable || '_readableState' in iterable;
}

/** A Response does not show whether its body is complete, so any body causes the warning. */
function warnIfStreamed(result: unknown, { context, call }: RunningCall): void {
  if (!isStreamedBody(result) || (isWebResponse(result) ? !result.body : isStream(result))) return;
  unobservedRoutes.delete(call.site);
  context.log.warn(
    `${call.site} returned a Response or an async iterable, which Nest reads after the lock is released, because requestScope is false. If it does work while it is read, remove that option, or return a ReadableStream or a Readable instead.`,
  );
}

/**
 * Follows one stream. A reader cannot see the lease's signal and may be a remote client, so a stream that waits for it
 * fails once that signal has aborted or, without `atMost`, after one TTL without progress. A stream that waits for its
 * producer keeps the lock, like any other running work.
 */
class StreamWatcher {
  private readonly lossSignals: readonly AbortSignal[];
  private timer: Timer | undefined;
  private removeListeners: (() => void) | undefined;
  /** The last time at which the stream was not waiting for its reader. */
  private progressMs: number;
  private buffered = 0;
  private isStopped = false;
  private isStalled = false;
  private isLost = false;
  private failedAtMs = Infinity;

  /** @param mayStayOpen true for a `Response`: the body of a clone closes only together with the original */
  constructor(
    private readonly source: StreamSource,
    private readonly running: RunningCall,
    private readonly mayStayOpen: boolean,
    private readonly onEnd: () => void,
  ) {
    this.lossSignals = lossSignalsOf(running.lease);
    this.progressMs = running.context.clock.now();
  }

  start(): void {
    const { context, lease } = this.running;
    if (!this.isStreamedResult) this.assumeChecked();
    this.removeListeners = this.source.follow(
      () => (this.progressMs = context.clock.now()),
      (end, error) => {
        // A route may abort its own source, such as a `fetch`, when its client has left.
        const isAborted = (error as Error | undefined)?.name === 'AbortError' && this.hasClientLeft;
        const isCutOff = this.isStalled || end === 'left' || isAborted;
        this.end(end === 'complete' || (isCutOff && this.isReply));
      },
    );
    this.watch();
    for (const signal of [...this.lossSignals, guardSignalOf(lease)]) onceAborted(signal, this.onAbort);
    // Reading `held` of a real lease would count as a check by the work.
    if (lease instanceof HeldLease ? lease.loss : !lease.held) this.onAbort();
  }

  /** Whether a client reads the stream. Its reply may be cut off without making the work fail. */
  private get isReply(): boolean {
    const { stream, isUnstarted } = this.source;
    return !isUnstarted && (this.running.call.request !== undefined || returnedFiles.has(stream));
  }

  private get hasClientLeft(): boolean {
    const { request } = this.running.call;
    const response = request && rawResponseOf(request);
    return response !== undefined && isClosed(response) && !response.writableEnded;
  }

  private watch(): void {
    const check = (): void => {
      if (!this.source.hasReader) return this.end(this.isReply);
      this.watch();
      this.checkReader();
    };
    this.timer = this.running.context.clock.setTimer(check, UNREAD_MS, true);
  }

  /** The reader gets the reason as an error, so a job run around the call must count as having read the signal. */
  private readonly readAbortReason = AsyncResource.bind(() => this.running.lease.signal.reason as Error);

  private readonly onAbort = (): void => {
    const lost = this.lossSignals.find(({ aborted }) => aborted);
    if (!lost) {
      this.assumeChecked();
      return this.checkReader();
    }
    const fails = this.running.call.options.onLost === 'throw' && this.source.failsOnLoss;
    if (fails) this.source.fail(lost.reason as Error);
    this.isLost = true;
    if (fails || !this.isJudgedAtEnd) this.end();
  };

  /** A Response or an iterable goes on after a loss, so only its end shows whether once-per-key work is done. */
  private get isJudgedAtEnd(): boolean {
    const { lease } = this.running;
    return this.isStreamedResult && lease instanceof HeldLease && lease.observer !== undefined;
  }

  private get isStreamedResult(): boolean {
    return this.mayStayOpen || this.source instanceof IterableSource;
  }

  /** A producer may see an abort through the signal of another lease, and then end early without an error. */
  private assumeChecked(): void {
    internalSignalOf(this.running.lease);
  }

  /** A stream that this fails releases the lock when its producer has closed, or after one TTL if it may stay open. */
  private checkReader(): void {
    const { source } = this;
    const { lease, call, context } = this.running;
    const nowMs = context.clock.now();
    if (this.mayStayOpen && nowMs - this.failedAtMs >= ttlOf(lease))
      return this.end(this.isStalled && this.isReply);
    const { awaitsReader, bufferedLength } = source;
    if (!awaitsReader || bufferedLength < this.buffered) this.progressMs = nowMs;
    this.buffered = bufferedLength;
    if (!awaitsReader) return;
    // only buffered data is left, which needs no lock
    if (!source.isProducing) return this.end(true);
    // closing the stream would release nothing
    if (this.isLost) return;
    if (guardSignalOf(lease).aborted) return this.fail(this.readAbortReason());
    const stalledMs = nowMs - this.progressMs;
    if (call.atMostMs !== undefined || stalledMs < Math.max(UNREAD_MS, ttlOf(lease))) return;
    const message = `The stream returned by ${call.site} has not been read for ${Math.round(stalledMs)} ms, so it was closed to release ${quote(lease.key)}. Set atMost to allow longer pauses.`;
    context.log.warn(message);
    this.isStalled = true;
    this.fail(new LockError(message, { key: lease.key }));
  }

  private fail(reason: Error): void {
    this.failedAtMs = this.running.context.clock.now();
    this.source.fail(reason);
  }

  /** @param isComplete whether the work has succeeded */
  private end(isComplete = false): void {
    // Node cannot remove the listener of a web stream
    if (this.isStopped) return;
    const { lease, call, context } = this.running;
    const observer = lease instanceof HeldLease ? lease.observer : undefined;
    if (!isComplete) observer?.onIncomplete();
    else if (this.source.isUnreadGenerator && this.hasClientLeft)
      observer?.ifDone(() =>
        context.log.warn(
          `The client left before Nest had read the generator of ${call.site}, but ${quote(lease.key)} counts as done because the method has run. To repeat such a call, write the route as an async * method with OncePerKeyInterceptor.`,
        ),
      );
    this.isStopped = true;
    this.timer?.clear();
    for (const signal of [...this.lossSignals, guardSignalOf(lease)]) forgetAbort(signal, this.onAbort);
    this.removeListeners?.();
    this.onEnd();
  }
}

export function ttlOf(lease: Lease): number {
  if (!(lease instanceof HeldLease)) return Infinity;
  return Math.max(...[...lease.holdsByKey.values()].map(({ grant }) => grant.claim.ttlMs));
}

/** The signal of the lease itself cannot report a loss once `atMost` or an enclosing lease has aborted it. */
function lossSignalsOf(lease: Lease): readonly AbortSignal[] {
  if (!(lease instanceof HeldLease)) return [lease.signal];
  return [...lease.holdsByKey.values()].map(({ signal }) => signal);
}
