import { AsyncResource } from 'node:async_hooks';
import type { ServerResponse } from 'node:http';
import { queueMicrotask } from '../../common/async/native-scheduling.js';
import type { HandlerCall } from '../handlers/handler-call.js';
import { cutOff, rawResponseOf } from '../handlers/handler-response.js';
import { sentBytesOf } from '../internals/node-stream.js';

/** `left`: the reader has stopped before the end. */
export type StreamEnd = 'complete' | 'left' | 'failed';
export type OnStreamEnd = (end: StreamEnd, error?: unknown) => void;
/** `stalled`: it waits for its reader. `working`: it waits for its own source, or runs a step or its cleanup. */
export type ProducerState = 'unread' | 'stalled' | 'working';
/** Runs a step of a producer in an async context. */
export type Enter = (step: () => unknown) => unknown;

/** By stream. All guards of a stream, and its boundary, share one producer. */
export const producers = new WeakMap<object, Producer>();

/** By response, the last stream that its handler has returned. */
const replies = new WeakMap<object, Producer>();

/** Call when an interceptor subscribes to the handler. If that is a retry, no reader is coming for the earlier stream. */
export function dropEarlierReply(call: HandlerCall): void {
  const producer = replies.get(rawResponseOf(call) ?? call);
  if (producer?.state === 'unread') producer.response = undefined;
}

/** Tells the errors with which Node.js closes a stream whose reader has stopped from real failures. */
export function endByError(error: unknown): StreamEnd {
  const { code } = Object(error) as NodeJS.ErrnoException;
  return code === 'ERR_STREAM_PREMATURE_CLOSE' || code === 'ABORT_ERR' ? 'left' : 'failed';
}

/** The code that fills a stream. It decides when the work ends, and whether it has succeeded. */
export abstract class Producer<Stream extends object = object> {
  /** The response that sends the stream. It shows only whether a reader is coming, has stalled or has left. */
  response: ServerResponse | undefined;
  enterBoundary: Enter | undefined;
  /** Set once a guard has failed it, or it has emitted an error. This overrides the way in which it ends. */
  failure: { readonly error: unknown; readonly end: StreamEnd } | undefined;
  protected readonly cleanups: (() => void)[] = [];
  protected steps = 0;
  private enterLock: Enter | undefined;
  private readonly listeners = new Set<OnStreamEnd>();
  private isObserved = false;
  private hasEnded = false;

  abstract readonly state: ProducerState;

  constructor(readonly stream: Stream) {}

  /** Changes whenever the reader advances, also within a large chunk. On HTTP/2, requests share their connection. */
  get progress(): number {
    const { response, state, steps } = this;
    return response && state === 'stalled' && !('stream' in response) ? steps + sentBytesOf(response) : steps;
  }

  /** An iterable may serve several requests, so one that nothing follows takes the newest response. */
  sendTo(call: HandlerCall): void {
    if (!this.response || !this.isObserved) this.response = rawResponseOf(call);
    if (this.response) replies.set(this.response, this);
  }

  /**
   * Calls the listener when the producer has closed. The returned function removes it, and tells whether it was there.
   * The steps run under the lock of the first guard that follows it, which is the innermost.
   */
  follow(follower: 'guard' | 'boundary', onEnd: OnStreamEnd): () => boolean {
    if (follower === 'guard') this.enterLock ??= this.captureContext();
    this.listeners.add(onEnd);
    if (this.hasEnded) queueMicrotask(() => this.end('complete'));
    if (!this.isObserved) this.observe();
    this.isObserved = true;
    return () => {
      // A failed producer stays as it is, so that a later reader or guard gets the error and not a regular end.
      if (this.listeners.size === 1 && this.listeners.has(onEnd) && !this.failure) this.detach();
      return this.listeners.delete(onEnd);
    };
  }

  /** Fails the stream for its reader without causing an unhandled error, and closes the producer. */
  fail(error: Error, end: StreamEnd): void {
    this.failure = { error, end };
    this.steps++;
    // Nest 10 would end the response regularly, and Nest 12 notices a failure only at its next read.
    if (this.state !== 'unread' && this.response) cutOff(this.response, error);
    this.close(error);
  }

  protected abstract observe(): void;
  protected abstract close(reason: Error): void;

  protected detach(): void {
    if (producers.get(this.stream) === this) producers.delete(this.stream);
    for (const cleanUp of this.cleanups.splice(0)) cleanUp();
  }

  protected end(end: StreamEnd, error?: unknown): void {
    this.hasEnded = true;
    for (const onEnd of this.listeners) onEnd(end, error);
  }

  protected readonly onFinished = (error?: Error | null): void =>
    this.end(error ? endByError(error) : 'complete', error);

  protected run(step: () => unknown): unknown {
    const { enterLock, enterBoundary } = this;
    const inBoundary = enterBoundary ? () => enterBoundary(step) : step;
    this.steps++;
    return enterLock ? enterLock(inBoundary) : inBoundary();
  }

  /** A stream is read from I/O callbacks, so each step continues in the async context that the one before has left. */
  protected captureContext(): Enter {
    let context = new AsyncResource('nestjs-interlock.producer');
    return (step) =>
      context.runInAsyncScope(() => {
        const result = step();
        context = new AsyncResource('nestjs-interlock.producer');
        return result;
      });
  }
}
