/** Holds a lock while a stream returned by a guarded method is being read. */
import { AsyncResource } from 'node:async_hooks';
import { finished, type Readable, type Duplex } from 'node:stream';
import { StreamableFile } from '@nestjs/common';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Timer } from '../../common/time/clock.js';
import { LockError, quote } from '../../common/errors/errors.js';
import { detached } from '../../core/context/scope-storage.js';
import type { Lease } from '../../core/lease/lease.interface.js';
import { HeldLease, internalSignalOf } from '../../core/lease/lease.js';
import {
  abortWebStream,
  awaitsReader,
  bindProducer,
  destinationsOf,
  isProducing,
  isTransform,
} from '../../nest/internals/node-stream.js';
import { returnedFiles } from '../../nest/requests/abandoned-call.js';
import type { RunningCall } from './guarded-call.js';

/** How long a stream without a reader keeps its lock, and the interval between checks of its reader. */
const UNREAD_MS = 1_000;

/** The errors with which Node.js closes a stream whose reader has stopped. */
const CLOSED_BY_READER = /^(?:ERR_STREAM_PREMATURE_CLOSE|ABORT_ERR)$/;

type Stream = Readable | ReadableStream;

/**
 * Returns undefined unless the result is an unfinished stream. Otherwise resolves when the lock can be released: the
 * stream has closed, failed or has no reader, or the lock is lost.
 */
export function awaitStreamRead(result: unknown, running: RunningCall): Promise<void> | undefined {
  const stream = streamIn(result);
  if (!stream) return undefined;
  return new Promise((resolve) => {
    new StreamWatcher(stream, result instanceof StreamableFile, running, resolve).start();
  });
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

  constructor(
    private readonly stream: Stream,
    private readonly isFile: boolean,
    private readonly running: RunningCall,
    private readonly onEnd: () => void,
  ) {
    this.lossSignals = lossSignalsOf(running.lease);
    this.progressMs = running.context.clock.now();
  }

  start(): void {
    const { stream } = this;
    const { context, lease } = this.running;
    bindProducer(stream, () => (this.progressMs = context.clock.now()));
    // `error: false` leaves unhandled errors unhandled; Node accepts web streams too, although its types do not
    this.removeListeners = finished(stream as Readable, { error: false, writable: false }, (error) =>
      this.end(!error || ((this.isStalled || CLOSED_BY_READER.test(error.code ?? '')) && this.isReply)),
    );
    this.watch();
    for (const signal of [...this.lossSignals, internalSignalOf(lease)]) onceAborted(signal, this.onAbort);
    // reading `held` notices an expiry whose timer has not fired yet
    if (!lease.held) this.onAbort();
  }

  /** Whether a client reads the stream. Its reply may be cut off without making the work fail. */
  private get isReply(): boolean {
    return this.running.call.request !== undefined || returnedFiles.has(this.stream);
  }

  private watch(): void {
    const check = (): void => {
      if (!hasReader(this.stream)) return this.end(this.isReply);
      this.watch();
      this.checkReader();
    };
    this.timer = this.running.context.clock.setTimer(check, UNREAD_MS, true);
  }

  /** The reader gets the reason as an error, so a job run around the call must count as having read the signal. */
  private readonly readAbortReason = AsyncResource.bind(() => this.running.lease.signal.reason as Error);

  private readonly onAbort = (): void => {
    const lost = this.lossSignals.find(({ aborted }) => aborted);
    if (!lost) return this.checkReader();
    if (this.running.call.options.onLost === 'throw' && !('locked' in this.stream))
      this.destroy(this.stream, lost.reason as Error);
    this.end();
  };

  private checkReader(): void {
    const { stream } = this;
    const { lease, call, context } = this.running;
    const nowMs = context.clock.now();
    const isWaiting = awaitsReader(stream);
    const buffered = 'locked' in stream ? 0 : stream.readableLength;
    if (!isWaiting || buffered < this.buffered) this.progressMs = nowMs;
    this.buffered = buffered;
    if (!isWaiting || ('destroyed' in stream && stream.destroyed)) return;
    // only buffered data is left, which needs no lock
    if (!('locked' in stream) && !isProducing(stream)) return this.end(true);
    if (internalSignalOf(lease).aborted) return this.fail(this.readAbortReason());
    const stalledMs = nowMs - this.progressMs;
    if (call.atMostMs !== undefined || stalledMs < Math.max(UNREAD_MS, ttlOf(lease))) return;
    const message = `The stream returned by ${call.site} has not been read for ${Math.round(stalledMs)} ms, so it was closed to release ${quote(lease.key)}. Set atMost to allow longer pauses.`;
    context.log.warn(message);
    this.isStalled = true;
    this.fail(new LockError(message, { key: lease.key }));
  }

  /** The lock is released when the producer has closed. */
  private fail(reason: Error): void {
    const { stream } = this;
    if (!('locked' in stream)) return this.destroy(stream, reason);
    this.stop(this.isStalled && this.isReply);
    void abortWebStream(stream, reason).then(this.onEnd);
  }

  /** Fails the stream for its reader without causing an unhandled error. */
  private destroy(stream: Readable, reason: Error): void {
    // Some versions of Nest end the response instead, which makes a truncated file look complete.
    const responses = this.isFile ? destinationsOf(stream) : [];
    for (const response of responses)
      if (Reflect.get(response, 'headersSent') === true) detached(() => response.destroy());
    stream.once('error', () => undefined);
    stream.destroy(reason);
  }

  /** @param isComplete whether the work has succeeded */
  private end(isComplete = false): void {
    // Node cannot remove the listener of a web stream
    if (this.isStopped) return;
    this.stop(isComplete);
    this.onEnd();
  }

  private stop(isComplete: boolean): void {
    const { lease } = this.running;
    if (!isComplete && lease instanceof HeldLease) lease.observer?.onIncomplete();
    this.isStopped = true;
    this.timer?.clear();
    for (const signal of [...this.lossSignals, internalSignalOf(lease)]) forgetAbort(signal, this.onAbort);
    this.removeListeners?.();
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

/** Extracts the stream from a result; undefined if it has already produced all its data. */
function streamIn(result: unknown): Stream | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  const isFile = result instanceof StreamableFile;
  // a StreamableFile may wrap any value
  const stream = Object(isFile ? result.getStream() : result) as object;
  const { pipeTo, writable } = stream as Partial<Duplex & ReadableStream>;
  if (pipeTo) return stream instanceof ReadableStream ? stream : undefined;
  if (!isProducing(stream)) return undefined;
  // a duplex connection outlives the work that opened it
  return isFile || !writable || isTransform(stream) ? (stream as Readable) : undefined;
}

/** A destroyed stream counts until it has finished closing. */
function hasReader(stream: Stream): boolean {
  if ('locked' in stream) return stream.locked;
  if (stream.destroyed) return stream.closed === false;
  const listeners = stream.listenerCount('data') + stream.listenerCount('readable');
  return stream.readableFlowing === true || listeners > 0;
}
