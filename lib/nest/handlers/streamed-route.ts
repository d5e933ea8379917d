/** Tells a result that Nest streams to an HTTP client from the same value anywhere else, which is an ordinary result. */
import { guardsOf } from '../discovery/guard-record.js';
import { inheritedLabels } from '../discovery/method-label.js';
import { isHttpRoute, sendsResultAsBody } from '../internals/handler-metadata.js';
import { methodOf } from '../internals/schedule.js';
import { isStreamedBody, STREAMS_RESULTS } from '../internals/streamed-results.js';
import type { HandlerCall } from './handler-call.js';

const routes = new WeakMap<object, ReadonlySet<string | symbol>>();

/** The HTTP routes of a class that have a decorator of this package, if Nest may stream their results. */
export function guardedRoutesOf(prototype: object): ReadonlySet<string | symbol> {
  let properties = routes.get(prototype);
  if (!properties) {
    const guarded = STREAMS_RESULTS ? guardsOf(prototype).map(({ property }) => property) : [];
    properties = new Set(guarded.filter((property) => isHttpRoute(methodOf(prototype, property))));
    routes.set(prototype, properties);
  }
  return properties;
}

/**
 * The labels of the guarded routes whose results Nest may stream while `requestScope: false` keeps the hook off. Their
 * guards cannot tell a request from a direct call, so they only warn of such a result. `@Locked` then removes the label.
 */
export const unobservedRoutes = new Set<string>();

export function addUnobservedRoutes(prototype: object): void {
  for (const property of guardedRoutesOf(prototype))
    if (sendsResultAsBody(methodOf(prototype, property) as object, prototype.constructor, property))
      for (const site of inheritedLabels(prototype, property)) unobservedRoutes.add(site);
}

/** Whether Nest streams this result of the handler: a `Response`, a generator or another async iterable. */
export function isStreamedBy(
  call: HandlerCall | undefined,
  result: unknown,
): result is Response | AsyncIterable<unknown> {
  if (call?.type !== 'http' || !isStreamedBody(result)) return false;
  return sendsResultAsBody(call.method, call.prototype.constructor, call.property);
}
