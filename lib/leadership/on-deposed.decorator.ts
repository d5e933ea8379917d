import { DEFAULT_GROUP } from './leadership-settings.js';
import { electionListener, type ElectionListenerOptions } from './election-listener.js';

/**
 * Calls a provider method once per term when this instance's leadership ends through resignation, loss or
 * shutdown. The lock is released when the method finishes, or after `stepDownTimeout`.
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
