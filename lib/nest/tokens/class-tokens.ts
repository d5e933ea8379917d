import type { Provider, Type } from '@nestjs/common';

const SHARED = Symbol.for('nestjs-interlock.classes');
const shared = globalThis as { [SHARED]?: Map<symbol, Type[]> };
const classes = (shared[SHARED] ??= new Map<symbol, Type[]>());

/**
 * Lets a class be injected in place of a token. This package may be loaded twice, as ES module and as CommonJS: each
 * copy has a class of its own, and whoever asks for either one gets the service that there is.
 */
export function StandsFor(token: symbol) {
  return (type: object): void => {
    classes.set(token, [...(classes.get(token) ?? []), type as Type]);
  };
}

/** One for each class that stands for a token, of the copies that are loaded by now. */
export function aliasesOf(token: symbol): Exclude<Provider, Type>[] {
  return (classes.get(token) ?? []).map((provide) => ({ provide, useExisting: token }));
}
