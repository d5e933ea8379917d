/** Finds the methods that have one of this package's guards or interceptors, but are called without it. */
import { MetadataScanner } from '@nestjs/core';
import { OncePerTick } from '../../jobs/once-per-tick.decorator.js';
import { LeaderOnly } from '../../leadership/leader-only.decorator.js';
import { LeaderGuard } from '../../leadership/leader.guard.js';
import { LockInterceptor } from '../../locks/lock.interceptor.js';
import { Locked } from '../../locks/locked.decorator.js';
import { OncePerKey } from '../../locks/once/once-per-key.decorator.js';
import { OncePerKeyInterceptor } from '../../locks/once/once-per-key.interceptor.js';
import { annotatedMethodsOf } from '../../nest/discovery/annotated-methods.js';
import { guardsOf, type GuardKind } from '../../nest/discovery/guard-record.js';
import { markingDecoratorOf } from '../../nest/discovery/marked-method.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import { directCallerOf, isLifecycleHook } from '../../nest/internals/direct-callers.js';
import { interceptorsOf, nestGuardsOf } from '../../nest/internals/enhancer-metadata.js';
import { isHandlerMethod } from '../../nest/internals/handler-metadata.js';
import { Sharded } from '../../sharding/sharded.decorator.js';

/** Each enhancer, and the decorator that does its job on any method. The names survive a minifier. */
const ENHANCERS = [
  { base: LeaderGuard, name: 'LeaderGuard', decorator: '@LeaderOnly', kind: 'leader-only' },
  { base: LockInterceptor, name: 'LockInterceptor', decorator: '@Locked', kind: 'locked' },
  {
    base: OncePerKeyInterceptor,
    name: 'OncePerKeyInterceptor',
    decorator: '@OncePerKey',
    kind: 'once-per-key',
  },
] as const;

/** Any function compiles as an argument of `@UseGuards` and `@UseInterceptors`. */
const DECORATORS = new Map<unknown, string>(
  Object.entries({ LeaderOnly, Locked, OncePerKey, OncePerTick, Sharded }).map(([name, decorator]) => [
    decorator,
    name,
  ]),
);

const ELECTION_LISTENERS: Partial<Record<GuardKind, string>> = {
  'on-elected': '@OnElected',
  'on-deposed': '@OnDeposed',
};

/** The kinds of this package's enhancers that a class or method has. */
export function enhancersOn(target: object): readonly (typeof ENHANCERS)[number][] {
  const declared = [...nestGuardsOf(target), ...interceptorsOf(target)];
  return ENHANCERS.filter(({ base }) => declared.some((one) => isKindOf(base, one)));
}

function isKindOf(base: (typeof ENHANCERS)[number]['base'], one: unknown): boolean {
  return one === base || (typeof one === 'function' ? one.prototype : one) instanceof base;
}

export function* skippedEnhancerWarnings(providers: NestProviders): Iterable<string> {
  const scanner = new MetadataScanner();
  for (const { prototype } of providers)
    if (typeof prototype?.constructor === 'function' && mayHaveEnhancers(prototype))
      yield* warningsOf(prototype, scanner.getAllMethodNames(prototype));
}

function mayHaveEnhancers(prototype: object): boolean {
  return (
    hasEnhancers(prototype.constructor) ||
    annotatedMethodsOf(prototype).some(([, method]) => hasEnhancers(method))
  );
}

function hasEnhancers(target: object): boolean {
  return nestGuardsOf(target).length > 0 || interceptorsOf(target).length > 0;
}

function* warningsOf(prototype: object, properties: readonly string[]): Iterable<string> {
  const type = prototype.constructor;
  const methods = new Map(
    properties.map((property) => [property, Reflect.get(prototype, property) as object]),
  );
  // in a class with request handlers, the enhancers of the class are meant for those
  const ofClass = enhancersOn(type).filter(() => ![...methods.values()].some(isHandlerMethod));
  yield* bindingWarnings(type.name, type);
  for (const [property, method] of methods) {
    yield* bindingWarnings(`${type.name}.${property}`, method);
    const isHook = isLifecycleHook(type, property);
    const enhancers = [...enhancersOn(method), ...(isHook ? [] : ofClass)];
    if (enhancers.length === 0) continue;
    const kinds = guardsOf(prototype).flatMap((guard) => (guard.property === property ? guard.kind : []));
    const caller =
      directCallerOf(type, property, method) ??
      markingDecoratorOf(prototype, property) ??
      kinds.flatMap((kind) => ELECTION_LISTENERS[kind] ?? [])[0] ??
      (isHook ? "Nest's lifecycle" : undefined);
    if (caller === undefined) continue;
    for (const { name, decorator, kind } of enhancers)
      if (!kinds.includes(kind))
        yield `${type.name}.${property} is not protected by its ${name}, because ${caller} calls it without guards and interceptors. Use ${decorator} on the method instead.`;
  }
}

/** Reports a decorator that is bound as an enhancer, and a guard that is bound as an interceptor or the reverse. */
function* bindingWarnings(site: string, target: object): Iterable<string> {
  const bindings = { '@UseGuards': nestGuardsOf(target), '@UseInterceptors': interceptorsOf(target) };
  for (const [binder, bound] of Object.entries(bindings)) {
    for (const name of bound.flatMap((one) => DECORATORS.get(one) ?? []))
      yield `${site} is not protected by ${binder}(${name}), because ${name} is a decorator. Put @${name}() on the method instead.`;
    for (const { base, name } of ENHANCERS) {
      const expected = base === LeaderGuard ? '@UseGuards' : '@UseInterceptors';
      if (binder !== expected && bound.some((one) => isKindOf(base, one)))
        yield `${site} is not protected by its ${name}, because that is bound with ${binder}. Use ${expected} instead.`;
    }
  }
}
