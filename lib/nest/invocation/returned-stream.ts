import { AsyncResource } from 'node:async_hooks';
import { finished, type Readable, type Transform } from 'node:stream';
import { StreamableFile } from '@nestjs/common';
import { forgetAbort, onceAborted } from '../../common/abort.js';
import type { Lease } from '../../core/lease/lease.js';
import type { GuardOptions } from '../../core/options.js';
import type { Clock, Timer } from '../../common/clock.js';

/** How long a stream that nobody reads keeps its lock. */
const UNREAD_MS = 1_000;

type Stream = Readable | ReadableStream;

/** By what Node itself knows its streams, those of packages included. */
interface NodeStream extends Partial<Readable> {
  readonly _readableState?: { readonly ended: boolean };
}

/**
 * Whether a result is a stream, whose work goes on after the method has returned it. If so, it resolves when the lock is
 * needed no longer: the stream has closed or failed, nobody reads it any more or has begun to, or the lock is lost.
 */
export function whileRead(
  result: unknown,
  clock: Clock,
  lease: Lease,
  onLost: GuardOptions['onLost'],
): Promise<void> | undefined {
  const stream = streamIn(result);
  if (!stream) return undefined;
  if ('_read' in stream) stream._read = AsyncResource.bind(stream._read);
  return new Promise((resolve) => {
    const { signal } = lease;
    let timer: Timer | undefined;
    const end = (): void => {
      timer?.clear();
      forgetAbort(signal, tell);
      forget();
      resolve();
    };
    const tell = (): void => {
      if (lease.held) return;
      if (onLost === 'throw') fail(stream, signal.reason as Error);
      end();
    };
    const watch = (): void => {
      timer = clock.setTimer(() => (isRead(stream) ? watch() : end()), UNREAD_MS, true);
    };
    // an error that nobody listens to stays one; Node takes the streams of the web as well, which its types do not know
    const forget = finished(stream as Readable, { error: false, writable: false }, end);
    watch();
    if (signal.aborted) tell();
    else onceAborted(signal, tell);
  });
}

/** The stream that a result is or carries; undefined for one whose work is done, as that of a buffer. */
function streamIn(result: unknown): Stream | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  const isFile = result instanceof StreamableFile;
  // a file may have been made of anything
  const stream = Object(isFile ? result.getStream() : result) as object;
  const { pipe, pipeTo, _readableState: state } = stream as NodeStream & Partial<ReadableStream>;
  if (pipeTo) return stream instanceof ReadableStream ? stream : undefined;
  if (!pipe || !state || state.ended) return undefined;
  // a connection, to which somebody writes as well, outlives the work that has opened it
  const { writable, _transform } = stream as Partial<Transform>;
  return isFile || !writable || _transform ? (stream as Readable) : undefined;
}

/** Or is at work still, though its reader has closed it. */
function isRead(stream: Stream): boolean {
  if ('locked' in stream) return stream.locked;
  if (stream.destroyed) return stream.closed === false;
  const listeners = stream.listenerCount('data') + stream.listenerCount('readable');
  return stream.readableFlowing === true || listeners > 0;
}

/** Whoever reads it is told, and nobody else has to listen. */
function fail(stream: Stream, reason: Error): void {
  if ('locked' in stream) return;
  stream.once('error', () => undefined);
  stream.destroy(reason);
}
