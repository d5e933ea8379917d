/** Recognizes the ways in which a handler fails without throwing. */
import { sendsOwnResponse } from '../internals/handler-metadata.js';
import { isWebResponse } from '../internals/streamed-results.js';
import type { HandlerCall } from './handler-call.js';
import { FIRST_ERROR_STATUS, rawResponseOf } from './handler-response.js';
import { HttpReplyWatcher } from './http-reply-watcher.js';
import { rabbitMqDeliveryOf } from './rabbitmq-delivery.js';
import type { ReplyTerms, ReplyWatcher } from './reply-watcher.js';

/**
 * Watches the reply that a handler sends itself: its HTTP response, or its acknowledgement of a RabbitMQ message. Call
 * it before the handler starts. Returns undefined for other transports, which use only the handler's result.
 */
export function watchReply(call: HandlerCall, terms: ReplyTerms): ReplyWatcher | undefined {
  const response = rawResponseOf(call);
  if (!response) return rabbitMqDeliveryOf(call)?.watch(terms);
  return new HttpReplyWatcher(response, sendsOwnResponse(call.prototype.constructor, call.property), terms);
}

/** Whether the handler has answered with an error by returning one. A missing result is no failure. */
export function isErrorResult({ type }: HandlerCall, value: unknown): boolean {
  if (type === 'graphql' && Array.isArray(value)) return value.some(isError);
  return type === 'http' && isWebResponse(value) ? value.status >= FIRST_ERROR_STATUS : isError(value);
}

function isError(value: unknown): boolean {
  return value instanceof Error || Error.isError(value);
}
