/** Reads the progress of a provider's creation from Nest's private InstanceWrapper. */
import { nextTurn } from '../../common/async/native-scheduling.js';
import type { Wrapper } from './dependency-graph.js';

/** Resolves with true if Nest is still creating a provider, and waits only for the properties with these keys. */
export async function isWaitingFor(wrapper: Wrapper, keys: readonly unknown[]): Promise<boolean> {
  // Nest needs only microtasks for a provider whose dependencies are ready, or skipped because of a cycle.
  await nextTurn();
  const properties = wrapper.getPropertiesMetadata() ?? [];
  const others = properties.filter(({ key }) => !keys.includes(key));
  if (others.length === properties.length) return false;
  await Promise.all(others.map(async (other) => other.wrapper.settlementSignal?.asPromise()));
  await nextTurn();
  return Reflect.get(wrapper.settlementSignal ?? {}, 'completed') === false;
}
