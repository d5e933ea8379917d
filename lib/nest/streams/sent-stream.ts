/** Finds the producer of a result, and ties one that a route returns to its response and to a boundary of its own. */
import { isPromise } from 'node:util/types';
import { StreamableFile } from '@nestjs/common';
import { setImmediate } from '../../common/async/native-scheduling.js';
import { RequestScope } from '../../core/boundaries/request-scope.js';
import { requestStorage } from '../../core/context/scope-storage.js';
import type { HandlerCall } from '../handlers/handler-call.js';
import { isOpen, onClose } from '../handlers/handler-response.js';
import { isStreamedBy, sendsResultOf } from '../handlers/streamed-route.js';
import { hasProducedAll, isNodeStream } from '../internals/node-stream.js';
import { isWebResponse } from '../internals/streamed-results.js';
import { IterableProducer } from './iterable-producer.js';
import { NodeProducer } from './node-producer.js';
import { producers, type Producer } from './producer.js';
import { WebProducer } from './web-producer.js';

/** Undefined unless the result is an unfinished stream. A Response or an iterable is one only if Nest streams it. */
export function producerOf(result: unknown, route: HandlerCall | undefined): Producer | undefined {
  if (typeof result !== 'object' || result === null) return undefined;
  // Fast path for the usual result, because every request comes here.
  if (result.constructor === Object && !(Symbol.asyncIterator in result)) return undefined;
  const isBody = isStreamedBy(route, result);
  const body = isBody && isWebResponse(result) ? result.body : result;
  // A StreamableFile may wrap any value.
  const stream = Object(body instanceof StreamableFile ? body.getStream() : body) as object;
  if (isNodeStream(stream))
    return hasProducedAll(stream) ? undefined : producers.getOrInsert(stream, new NodeProducer(stream));
  if ('pipeTo' in stream && stream instanceof ReadableStream)
    return producers.getOrInsert(stream, new WebProducer(stream));
  const isIterable = isBody && Symbol.asyncIterator in stream && Object.isExtensible(stream);
  return isIterable ? producers.getOrInsert(stream, new IterableProducer(stream)) : undefined;
}

/** Call with the result of a handler, and with that of its interceptors. */
export function noteReply(call: HandlerCall, result: unknown): void {
  const producer = call.type === 'http' ? producerOf(result, call) : undefined;
  if (!producer || !sendsResultOf(call)) return;
  producer.sendTo(call);
  const [{ response }, { scope }] = [producer, call];
  if (!scope || producer.enterBoundary || !isOpen(response)) return;
  // The request's own boundary is not extended, because its locks would then last for as long as the client likes.
  const boundary = Object.assign(new RequestScope(), { isStream: true });
  producer.enterBoundary = (step) => {
    // An interceptor that reads the stream may commit after its end, so a running request stays the boundary.
    if (scope.isOpen) return step();
    const result = requestStorage.run(boundary, step);
    // A web stream closes without waiting for its `pull`.
    if (isPromise(result)) void Promise.allSettled([result]).then(boundary.extend());
    return result;
  };
  const close = (): void => void (unfollow() && boundary.end());
  const unfollow = producer.follow('boundary', close);
  onClose(response, () => setImmediate(() => producer.state === 'unread' && close()));
}
