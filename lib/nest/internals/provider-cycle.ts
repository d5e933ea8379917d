/** Finds providers that wait for each other, from Nest's private InstanceWrapper. */
import { nextTurn } from '../../common/async/native-scheduling.js';
import { dependenciesOf, type Wrapper } from './dependency-graph.js';

/**
 * Follows the creation of a provider. Resolves with the providers through which it waits for itself, in that order, or
 * with undefined once Nest has created it or has failed to.
 */
export async function cycleThrough(provider: Wrapper): Promise<Wrapper[] | undefined> {
  for (;;) {
    // Nest needs only microtasks to start waiting for the next dependencies.
    await nextTurn();
    if (!isPending(provider)) return undefined;
    // The loop also visits the providers that it adds.
    const paths = new Map<Wrapper, Wrapper[]>([[provider, []]]);
    for (const [waiter, path] of paths)
      for (const awaited of awaitedBy(waiter)) {
        if (awaited === provider) return path;
        if (!paths.has(awaited)) paths.set(awaited, [...path, awaited]);
      }
    // A class asks for its properties only when the arguments of its constructor are ready.
    await Promise.race([...paths.keys()].map(async ({ settlementSignal }) => settlementSignal?.asPromise()));
  }
}

/** Despite its name, `isCycle` tells whether Nest has made the provider wait for another. */
function awaitedBy(waiter: Wrapper): Wrapper[] {
  return dependenciesOf(waiter).filter((one) => isPending(one) && waiter.settlementSignal?.isCycle(one.id));
}

function isPending({ settlementSignal }: Wrapper): boolean {
  return Reflect.get(settlementSignal ?? {}, 'completed') === false;
}
