/** Finds the providers and modules whose shutdown hooks may close the supplied client of a lock service. */
import { isProxy } from 'node:util/types';
import { dependenciesOf, type Wrapper } from '../nest/internals/dependency-graph.js';
import { unwrapProvider } from '../nest/internals/instrumented-providers.js';
import { OptionsSource } from './options-source.js';

/** Reaches TypeORM's pool from a service, as in `service.dataSource.driver.master`. */
const MAX_FIELD_DEPTH = 3;

/**
 * Returns the providers from which `forRootAsync` got the client, and their modules. Other injected providers, such as a
 * logger, are left out, because closing the locks before their hooks would take the locks from queue workers. If no
 * provider visibly holds the client, as with a `#private` field, it may have come from any of them.
 */
export function clientOwners(service: Wrapper, client: unknown): unknown[] {
  const injected = injectedIntoOptions(service);
  const holdsClient = ({ instance }: Wrapper): boolean => holds(instance, client, MAX_FIELD_DEPTH);
  const holders = new Set(injected.filter(holdsClient));
  // A provider may only pass on the client of another. The loop also visits the providers that it adds.
  for (const holder of holders)
    for (const source of dependenciesOf(holder).filter(holdsClient)) holders.add(source);
  const owners = holders.size > 0 ? [...holders] : injected;
  return owners.flatMap(({ instance, host }): unknown[] => [instance, host?.instance]);
}

/** The providers in `inject`, or the options factory and the providers that it injects. */
function injectedIntoOptions(service: Wrapper): Wrapper[] {
  return dependenciesOf(service)
    .filter(({ instance }) => instance instanceof OptionsSource)
    .flatMap(dependenciesOf)
    .flatMap((provider) =>
      'createLockOptions' in Object(provider.instance) ? [provider, ...dependenciesOf(provider)] : provider,
    );
}

/** Whether the value is the client, or has it in a field. Calls no getter. */
function holds(value: unknown, client: unknown, depth: number): boolean {
  const target = unwrapProvider(value);
  if (value === client || target === client) return true;
  if (depth === 0 || typeof target !== 'object' || target === null) return false;
  if (isProxy(target) || ArrayBuffer.isView(target)) return false;
  const fields = Object.values(Object.getOwnPropertyDescriptors(target));
  return fields.some((field) => holds(field.value, client, depth - 1));
}
