import type { Provider, Type } from '@nestjs/common';

const SHARED = Symbol.for('nestjs-interlock.classes');
const shared = globalThis as { [SHARED]?: Map<symbol, Type[]> };
const classes = (shared[SHARED] ??= new Map<symbol, Type[]>());

/**
 * Registers a class as an injection alias of a token. This package may be loaded as both ESM and CommonJS; the classes
 * of both copies then resolve to the same service.
 */
export function AliasFor(token: symbol) {
  return (type: object): void => {
    classes.set(token, [...(classes.get(token) ?? []), type as Type]);
  };
}

/** Returns an alias provider for each class registered so far. */
export function aliasesOf(token: symbol): Exclude<Provider, Type>[] {
  return (classes.get(token) ?? []).map((provide) => ({ provide, useExisting: token }));
}
