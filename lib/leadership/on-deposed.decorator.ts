import { DEFAULT_GROUP } from './leadership-settings.js';
import { electionListener, type ElectionListenerOptions } from './election-listener.js';

/**
 * Calls a provider method once per term when this instance's leadership ends through resignation, loss or
 * shutdown. The lock is released when the method finishes, or after `stepDownTimeout`.
 *
 * The method runs when the old leader's work has stopped or `stepDownTimeout` has passed. It then gets another
 * `stepDownTimeout` to finish. If renewals are failing or the lock is lost, the method starts after half of
 * `stepDownTimeout` at the latest, even if the work is still running.
 *
 * >```ts
 * >@OnDeposed('reports')
 * >async close({ term }: Leadership) {}
 * >```
 */
export function OnDeposed(
  group: string = DEFAULT_GROUP,
  options: ElectionListenerOptions = {},
): MethodDecorator {
  return electionListener('@OnDeposed', 'on-deposed', group, options);
}
