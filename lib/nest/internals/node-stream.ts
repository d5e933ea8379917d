/** Uses the private members of Node's streams, which userland stream packages share. */
import { AsyncResource } from 'node:async_hooks';
import type { Readable } from 'node:stream';

/** Whether it is a readable stream that is still producing data. `readableEnded` turns true only once all is consumed. */
export function isProducing(stream: object): boolean {
  const { pipe, _readableState: state } = stream as { pipe?: unknown; _readableState?: { ended: boolean } };
  return Boolean(pipe && state && !state.ended);
}

export function isTransform(stream: object): boolean {
  return Boolean(Reflect.get(stream, '_transform'));
}

/** Makes a Node stream produce its data in the current async context instead of the reader's. */
export function bindProducer(stream: Readable | ReadableStream): void {
  if ('_read' in stream) stream._read = AsyncResource.bind(stream._read);
}
