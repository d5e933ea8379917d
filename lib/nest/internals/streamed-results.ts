/** Recognizes the results of an HTTP route that Nest streams from version 12.4 on. */
import * as router from '@nestjs/core/router/router-response-controller.js';
import { isObject } from '../../common/reflection.js';

/** Nest exports no version number, but added this method together with the feature. */
export const STREAMS_RESULTS = 'stream' in Object(router.RouterResponseController?.prototype);

/** Like Nest, it accepts the Response of any implementation of `fetch`. */
export function isWebResponse(value: unknown): value is Response {
  return Object.prototype.toString.call(value) === '[object Response]';
}

/** Whether Nest streams such a result. A thenable, such as a Mongoose query, stands for its value instead. */
export function isStreamedBody(value: unknown): value is Response | AsyncIterable<unknown> {
  if (!STREAMS_RESULTS || !isObject(value) || typeof value === 'function') return false;
  const body = value as Partial<AsyncIterable<unknown> & PromiseLike<unknown>>;
  const isIterable = typeof body[Symbol.asyncIterator] === 'function' && typeof body.then !== 'function';
  return isIterable || isWebResponse(value);
}

/**
 * Returns the value that Nest sends for the result of an interceptor. If that is a plain object around the stream of
 * the handler, such as `{ data: stream }`, Nest sends the stream alone.
 */
export function sentValueOf(result: unknown, ofHandler: unknown): unknown {
  if (result === ofHandler || !isStreamedBody(ofHandler) || !isObject(result)) return result;
  const prototype = Reflect.getPrototypeOf(result);
  const isPlain = prototype === null || Reflect.getPrototypeOf(prototype) === null;
  return (isPlain && !isStreamedBody(result) && Object.values(result).find(isStreamedBody)) || result;
}
