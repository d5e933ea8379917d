/**
 * Nest's `instrument` option, which `@nestjs/observe` uses, replaces every provider with a proxy. These functions find
 * the objects behind them. The search for event and transaction libraries skips proxies, so it would otherwise find
 * almost nothing.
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
    // Outside a trace, the proxy calls methods with its target as `this`, so `valueOf()` returns the target.
    const target: unknown = targets.get(proxy) ?? (prototype && proxy.valueOf());
    // Accept only another object with the proxy's prototype. Otherwise, fall back to a copy of the proxy's fields.
    const isTarget = target !== proxy && Object(target) === target;
    if (!isTarget || Reflect.getPrototypeOf(target as object) !== prototype)
      return Object.create(prototype, Object.getOwnPropertyDescriptors(proxy));
    targets.set(proxy, target as object);
    return target;
  } catch {
    // This is another library's proxy, which throws when it is used outside a request.
    return instance;
  }
}

/**
 * Returns the target of a proxy that has been unwrapped, and any other object as it is. Use it to compare providers,
 * because `this` in their methods is the proxy inside a trace, and the target outside.
 */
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
