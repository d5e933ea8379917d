/** Gives the streams of Node.js and of the web the interface through which a lock follows them. */
import { finished, type Duplex, type Readable } from 'node:stream';
import { StreamableFile } from '@nestjs/common';
import { detached } from '../../core/context/scope-storage.js';
import {
  abortWebStream,
  awaitsReader,
  bindProducer,
  destinationsOf,
  isProducing,
  isTransform,
} from '../../nest/internals/node-stream.js';

/** `left`: the reader has stopped before the end. */
export type StreamEnd = 'complete' | 'left' | 'failed';

export type OnStreamEnd = (end: StreamEnd, error?: unknown) => void;

/** A result whose work runs while it is being read. */
export interface StreamSource {
  readonly stream: object;
  readonly hasReader: boolean;
  /** Whether it waits for its reader rather than for its producer. */
  readonly awaitsReader: boolean;
  /** False if only buffered data is left. */
  readonly isProducing: boolean;
  readonly bufferedLength: number;
  /** Whether `onLost: 'throw'` fails it. */
  readonly failsOnLoss: boolean;
  /** True while no code of the handler has run, so that its work cannot be done. */
  readonly isUnstarted?: boolean;
  /** True for a generator whose body has not begun. */
  readonly isUnreadGenerator?: boolean;
  /**
   * Makes the producer run in the current async context, and returns a function that ends the observation.
   *
   * @param onDemand called whenever the producer is asked for more
   * @param onEnd called when the producer has closed
   */
  follow(onDemand: () => void, onEnd: OnStreamEnd): () => void;
  /** Fails it for its reader without causing an unhandled error, and closes its producer. */
  fail(reason: Error): void;
}

/** The errors with which Node.js closes a stream whose reader has stopped. */
const CLOSED_BY_READER = /^(?:ERR_STREAM_PREMATURE_CLOSE|ABORT_ERR)$/;

/** The web streams and iterators that a guard has failed. To the method's other guards, their reader seems to leave. */
export const failedByGuard = new WeakSet<object>();

export function endByError(error: unknown): StreamEnd {
  return CLOSED_BY_READER.test((error as NodeJS.ErrnoException | undefined)?.code ?? '') ? 'left' : 'failed';
}

/** Extracts the stream from a result; undefined if it has already produced all its data. */
export function streamSourceOf(result: unknown): StreamSource | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  const isFile = result instanceof StreamableFile;
  // a StreamableFile may wrap any value
  const stream = Object(isFile ? result.getStream() : result) as object;
  const { pipeTo, writable } = stream as Partial<Duplex & ReadableStream>;
  if (pipeTo) return stream instanceof ReadableStream ? new WebStreamSource(stream) : undefined;
  if (!isProducing(stream)) return undefined;
  // a duplex connection outlives the work that opened it
  const isWork = isFile || !writable || isTransform(stream);
  return isWork ? new NodeStreamSource(stream as Readable, isFile) : undefined;
}

function followStream(
  stream: Readable | ReadableStream,
  onDemand: () => void,
  onEnd: OnStreamEnd,
): () => void {
  bindProducer(stream, onDemand);
  // `error: false` leaves unhandled errors unhandled; Node accepts web streams too, although its types do not
  return finished(stream as Readable, { error: false, writable: false }, (error) =>
    onEnd(error ? endByError(error) : 'complete', error),
  );
}

class NodeStreamSource implements StreamSource {
  readonly failsOnLoss = true;

  constructor(
    readonly stream: Readable,
    private readonly isFile: boolean,
  ) {}

  /** A destroyed stream counts until it has finished closing. */
  get hasReader(): boolean {
    const { stream } = this;
    if (stream.destroyed) return stream.closed === false;
    const listeners = stream.listenerCount('data') + stream.listenerCount('readable');
    return stream.readableFlowing === true || listeners > 0;
  }

  get awaitsReader(): boolean {
    return !this.stream.destroyed && awaitsReader(this.stream);
  }

  get isProducing(): boolean {
    return isProducing(this.stream);
  }

  get bufferedLength(): number {
    return this.stream.readableLength;
  }

  follow(onDemand: () => void, onEnd: OnStreamEnd): () => void {
    return followStream(this.stream, onDemand, onEnd);
  }

  fail(reason: Error): void {
    const { stream } = this;
    // Some versions of Nest end the response instead, which makes a truncated file look complete.
    const responses = this.isFile ? destinationsOf(stream) : [];
    for (const response of responses)
      if (Reflect.get(response, 'headersSent') === true) detached(() => response.destroy());
    stream.once('error', () => undefined);
    stream.destroy(reason);
  }
}

class WebStreamSource implements StreamSource {
  readonly failsOnLoss = false;
  readonly isProducing = true;
  readonly bufferedLength = 0;
  /** The stream fails at once, but its producer may take longer to close. */
  private isFailing = false;
  private onEnd: OnStreamEnd | undefined;

  constructor(readonly stream: ReadableStream) {}

  get hasReader(): boolean {
    return this.isFailing || this.stream.locked;
  }

  get awaitsReader(): boolean {
    return !this.isFailing && awaitsReader(this.stream);
  }

  follow(onDemand: () => void, onEnd: OnStreamEnd): () => void {
    this.onEnd = onEnd;
    return followStream(this.stream, onDemand, (end, error) => {
      if (this.isFailing) return;
      if (failedByGuard.has(this.stream)) onEnd('failed');
      else onEnd(end, error);
    });
  }

  fail(reason: Error): void {
    this.isFailing = true;
    failedByGuard.add(this.stream);
    void abortWebStream(this.stream, reason).then(() => this.onEnd?.('failed'));
  }
}
