/** Finds the handlers of a class that is provided more than once, as when two modules list it. */
import { marksOf } from '../../nest/discovery/marked-method.js';
import { methodLabel } from '../../nest/discovery/method-label.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import { providerIdentity } from '../../nest/internals/instrumented-providers.js';
import { isObject } from '../../common/reflection.js';

export const PROVIDE_ONCE =
  'provide the class in one module, or, if they differ on purpose, give each a subclass of its own';

/** Covers the handlers that only mark their method, such as `@Consumes` and `@OnSignal`. An alias is no second instance. */
export function* duplicateHandlerWarnings(providers: NestProviders): Iterable<string> {
  const instances = new Map<object, Set<unknown>>();
  for (const { prototype, instance, isStatic } of providers.decorated())
    if (prototype && isStatic && isObject(instance))
      instances.set(prototype, (instances.get(prototype) ?? new Set()).add(providerIdentity(instance)));
  for (const [prototype, { size }] of instances)
    if (size > 1)
      for (const { decorator, property } of marksOf(prototype))
        yield duplicateHandlerWarning(methodLabel(prototype, property), decorator, size);
}

export function duplicateHandlerWarning(site: string, decorator: string, instances: number): string {
  // Subclasses would be two job handlers of one name, which fails the startup.
  const rest =
    decorator === '@JobHandler'
      ? 'of which only one runs it; provide the class in one module'
      : `each of which runs it; ${PROVIDE_ONCE}`;
  return `${site} has ${decorator}, and its class has ${instances} instances, ${rest}.`;
}
