/** Tells a result that Nest streams to an HTTP client from the same value anywhere else, which is an ordinary result. */
import { guardsOf } from '../discovery/guard-record.js';
import { inheritedLabels } from '../discovery/method-label.js';
import { isHttpRoute, sendsResultAsBody } from '../internals/handler-metadata.js';
import { methodOf } from '../internals/schedule.js';
import { isStreamedBody, STREAMS_RESULTS } from '../internals/streamed-results.js';
import type { HandlerCall } from './handler-call.js';

/**
 * The labels of the guarded routes whose results Nest may stream while `requestScope: false` keeps the hook off. Their
 * guards cannot tell a request from a direct call, so they only warn of such a result. `@Locked` then removes the label.
 */
export const unobservedRoutes = new Set<string>();

export function addUnobservedRoutes(prototype: object): void {
  if (!STREAMS_RESULTS) return;
  for (const { property } of guardsOf(prototype)) {
    const method = methodOf(prototype, property) as object;
    if (isHttpRoute(method) && sendsResultAsBody(method, prototype.constructor, property))
      for (const site of inheritedLabels(prototype, property)) unobservedRoutes.add(site);
  }
}

/** Whether Nest streams this result of the handler: a `Response`, a generator or another async iterable. */
export function isStreamedBy(
  call: HandlerCall | undefined,
  result: unknown,
): result is Response | AsyncIterable<unknown> {
  return call?.type === 'http' && isStreamedBody(result) && sendsResultOf(call);
}

/** Whether Nest sends the result of this call as the body of an HTTP response. */
export function sendsResultOf({ type, method, prototype, property }: HandlerCall): boolean {
  return type === 'http' && sendsResultAsBody(method, prototype.constructor, property);
}
