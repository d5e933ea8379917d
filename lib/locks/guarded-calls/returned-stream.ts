/** Holds a lock while a stream that a guarded method has returned is being produced. */
import { StreamableFile } from '@nestjs/common';
import { nextTurn } from '../../common/async/native-scheduling.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import { HeldLease } from '../../core/lease/lease.js';
import { isStreamedBy, sendsResultOf, unobservedRoutes } from '../../nest/handlers/streamed-route.js';
import { isNodeStream } from '../../nest/internals/node-stream.js';
import { isStreamedBody, isWebResponse } from '../../nest/internals/streamed-results.js';
import { IterableProducer } from '../../nest/streams/iterable-producer.js';
import { producerOf } from '../../nest/streams/sent-stream.js';
import type { RunningCall } from './guarded-call.js';
import { lossOf, StreamWatcher } from './stream-watcher.js';

const warned = new WarnOnce<object>();

/**
 * Returns undefined unless the result is an unfinished stream. Otherwise resolves when the lock can be released.
 *
 * @param released settles when the lock has been released
 */
export function awaitStreamRead(
  result: unknown,
  running: RunningCall,
  released: Promise<unknown>,
): Promise<void> | undefined {
  const { lease, call } = running;
  const route = call.route ?? call.request;
  const producer = producerOf(result, route);
  const isUnobserved = unobservedRoutes.has(call.site);
  if (!producer) return route || isUnobserved ? warnIfStreamed(result, running) : undefined;
  if (route && !call.isRepeated && sendsResultOf(route)) producer.sendTo(route);
  const { stream } = producer;
  const isWork = producer.response || result instanceof StreamableFile || isUnobserved;
  // A duplex stream may be a connection, which outlives the work that has opened it. It is work if a route sends it.
  const isUndecided = !isWork && Reflect.get(stream, 'writable') === true && !('_transform' in stream);
  // Nothing has been sent yet, so the call can still throw, as it does for an ordinary result.
  if ((isUndecided || isWebResponse(result)) && call.options.onLost === 'throw' && lossOf(lease)) return;
  const isBody = isWebResponse(result) || producer instanceof IterableProducer;
  const held = lease instanceof HeldLease ? lease : undefined;
  if (isBody) held?.observer?.onStreamedResult();
  // The caller sees the end before the release, and may want the key again.
  const announce = (settled: Promise<unknown>): void => {
    for (const hold of held?.holdsByKey.values() ?? []) hold.announceRelease({ released: settled });
  };
  const watch = (): Promise<void> =>
    new Promise((resolve) => {
      new StreamWatcher(producer, running, isBody, () => resolve(announce(released))).start();
    });
  if (!isUndecided) return watch();
  const isSent = nextTurn().then(() => producer.response !== undefined);
  announce(isSent.then((sent) => sent || released));
  return isSent.then((sent) => (sent ? watch() : undefined));
}

/** Warns if Nest streams a result that no guard can follow. A Response does not show whether its body is complete. */
function warnIfStreamed(result: unknown, { context, call }: RunningCall): undefined {
  if (!isStreamedBody(result) || (isWebResponse(result) ? !result.body : isNodeStream(result))) return;
  const route = call.route ?? call.request;
  if (!route && unobservedRoutes.delete(call.site))
    context.log.warn(
      `${call.site} returned a Response or an async iterable, which Nest reads after the lock is released, because requestScope is false. If it does work while it is read, remove that option, or return a ReadableStream or a Readable instead.`,
    );
  else if (route && isStreamedBy(route, result) && !isWebResponse(result) && warned.markIfNew(route.method))
    context.log.warn(
      `${call.site} returned a frozen async iterable, which is read after its lock is released. Return Readable.from(iterable) instead.`,
    );
}
