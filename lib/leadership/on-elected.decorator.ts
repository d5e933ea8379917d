import { DEFAULT_GROUP } from './leadership-settings.js';
import { electionListener, type ElectionListenerOptions } from './election-listener.js';

/**
 * Calls a provider method with the `Leadership` each time this instance is elected. The method may run for the
 * whole term and should stop when the signal aborts.
 *
 * An error during the term is logged and degrades health. The method is then called again with
 * backoff, and the instance resigns after five consecutive failures, at most once an hour.
 *
 * >```ts
 * >@OnElected('reports')
 * >async open({ term, signal }: Leadership) {}
 * >```
 */
export function OnElected(
  group: string = DEFAULT_GROUP,
  options: ElectionListenerOptions = {},
): MethodDecorator {
  return electionListener('@OnElected', 'on-elected', group, options);
}
