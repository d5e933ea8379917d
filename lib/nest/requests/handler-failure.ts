/** Recognizes the ways in which a handler fails without throwing. */
import { isNativeError } from 'node:util/types';
import { isNonNullField } from '../internals/graphql.js';
import { sendsOwnResponse } from '../internals/handler-metadata.js';
import { isStreamingCall, type HandlerCall } from './handler-call.js';
import { FIRST_ERROR_STATUS, rawResponseOf } from './handler-response.js';
import { HttpReplyWatcher } from './http-reply-watcher.js';
import { rabbitMqDeliveryOf } from './rabbitmq-delivery.js';
import type { ReplyTerms, ReplyWatcher } from './reply-watcher.js';
import type { WorkResult } from '../../core/lease/work-observer.js';

/** Call before the handler starts. Returns undefined if the transport takes only the handler's result. */
export function watchReply(call: HandlerCall, terms: ReplyTerms): ReplyWatcher | undefined {
  const response = rawResponseOf(call);
  if (!response) return rabbitMqDeliveryOf(call)?.watch(terms);
  return new HttpReplyWatcher(response, sendsOwnResponse(call.prototype.constructor, call.property), terms);
}

/** Whether the client receives this result as an error. */
export function isErrorResult(call: HandlerCall, { value, isEmpty }: WorkResult): boolean {
  if (isError(value)) return true;
  if (call.type === 'graphql') {
    if (value === undefined || value === null) return isEmpty || isNonNullField(call.args);
    return Array.isArray(value) && value.some(isError);
  }
  if (call.type !== 'http') return false;
  // Nest answers an Observable without a value with a 500, unless the response has begun.
  if (isEmpty) return !isStreamingCall(call) && !rawResponseOf(call)?.headersSent;
  const isWebResponse = Object.prototype.toString.call(value) === '[object Response]';
  return isWebResponse && (value as Response).status >= FIRST_ERROR_STATUS;
}

function isError(value: unknown): boolean {
  return value instanceof Error || isNativeError(value);
}
