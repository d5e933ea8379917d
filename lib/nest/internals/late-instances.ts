/** Observes the instances that Nest creates after the startup, by wrapping `instantiateClass` of its private Injector. */
import { ModuleRef, type ModulesContainer } from '@nestjs/core';
import { classOf, isObject } from '../../common/reflection.js';
import { PATCHES } from '../patching/patches.js';
import type { Wrapper } from './dependency-graph.js';
import { providerIdentity } from './instrumented-providers.js';

/** Returns whether it wants the provider's later instances too. They are usually like the first. */
type Listener = (instances: readonly unknown[]) => boolean;

type Instantiate = (
  this: object,
  dependencies: unknown,
  wrapper: Wrapper,
  ...rest: unknown[]
) => Promise<unknown>;

interface ModuleInternals {
  readonly container?: { getModules(): ModulesContainer };
}

const listeners = new WeakMap<ModulesContainer, Listener>();
/** The providers whose instances are no longer observed. */
const finished = new WeakSet<Wrapper>();

/**
 * Passes the instances of request-scoped and transient providers, and those of lazy modules, to the listener before
 * their consumers get them. An application has one listener.
 */
export function onLateInstances(modules: ModulesContainer, listener: Listener): void {
  listeners.set(providerIdentity(modules), listener);
  const moduleRef: unknown = modules.values().next().value?.providers.get(ModuleRef)?.instance;
  const injector = classOf((moduleRef as { injector?: object } | undefined)?.injector);
  PATCHES.injector.wrapRequired(injector, 'instantiateClass', reportInstances);
}

function reportInstances(instantiate: Instantiate): Instantiate {
  return function (dependencies, wrapper, ...rest) {
    const creating = instantiate.call(this, dependencies, wrapper, ...rest);
    const notify = finished.has(wrapper) ? undefined : listenerOf(wrapper);
    return notify ? creating.then((instance) => report(wrapper, instance, notify)) : creating;
  };
}

function listenerOf({ host }: Wrapper): Listener | undefined {
  const modules = (host as ModuleInternals | undefined)?.container?.getModules();
  return modules && listeners.get(modules);
}

function report(wrapper: Wrapper, instance: unknown, listener: Listener): unknown {
  if (!isObject(instance)) return instance;
  const { host } = wrapper;
  // Nest does not instantiate a `useValue`, so the values of a lazy module are reported with the module itself.
  const siblings = host && wrapper.metatype === host.metatype ? [...host.providers.values()] : [];
  const wantsMore = listener([instance, ...siblings.map((sibling): unknown => sibling.instance)]);
  // While a lazy module loads, its request-scoped classes yield only the placeholder that `wrapper.instance` keeps.
  if (!wantsMore && instance !== wrapper.instance) finished.add(wrapper);
  return instance;
}
