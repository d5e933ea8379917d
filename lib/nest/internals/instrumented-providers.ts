/**
 * Looks behind the proxies with which Nest's `instrument` option, as used by `@nestjs/observe`, replaces every provider.
 * The search for libraries leaves other proxies alone, and would otherwise find almost nothing.
 */
import { isProxy } from 'node:util/types';
import type { ModulesContainer } from '@nestjs/core';

interface ModuleInternals {
  readonly container?: { readonly contextOptions?: { readonly instrument?: object } };
}

const targets = new WeakMap<object, object>();

/** Whether the application was created with `instrument`. */
export function isInstrumented(modules: ModulesContainer): boolean {
  const first: unknown = modules.values().next().value;
  return Boolean((first as ModuleInternals | undefined)?.container?.contextOptions?.instrument);
}

/** The object behind a provider of an instrumented application or, where it cannot be reached, a copy of its fields. */
export function unwrapProvider(instance: unknown): unknown {
  if (!isProxy(instance)) return instance;
  const proxy = instance as object;
  try {
    const prototype = Reflect.getPrototypeOf(proxy);
    // Outside a trace, the proxy calls a method on its target.
    const target: unknown = targets.get(proxy) ?? (prototype && proxy.valueOf());
    const isTarget = target !== proxy && Object(target) === target;
    if (!isTarget || Reflect.getPrototypeOf(target as object) !== prototype)
      return Object.create(prototype, Object.getOwnPropertyDescriptors(proxy));
    targets.set(proxy, target as object);
    return target;
  } catch {
    // the proxy of another library, which is unusable outside a request
    return instance;
  }
}

/** One identity for a provider that has been unwrapped: its methods get the proxy as `this` only inside a trace. */
export function targetOf<T extends object>(instance: T): T {
  return (targets.get(instance) as T | undefined) ?? instance;
}

/**
 * Like {@link targetOf}, for a provider that may not have been unwrapped yet. An alias (`useExisting`) is a second proxy
 * around the first. Call it at startup, outside a trace.
 */
export function providerIdentity<T extends object>(instance: T): T {
  unwrapProvider(instance);
  return targetOf(instance);
}
