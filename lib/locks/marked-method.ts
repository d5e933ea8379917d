import { LockConfigurationError, show } from '../seam/errors.js';
import type { NestProviders } from './nest-providers.js';
import { siteOf } from './site.js';
import { RequestScope } from '../core/request-scope.js';
import { invoke } from './invoke.js';

/** Where a decorator of a feature has marked a method. */
export interface MarkedSite<T> {
  /** For people: `Mails.send`. */
  readonly site: string;
  readonly note: T;
}

/** A method of a provider that a decorator of a feature has marked. */
export interface MarkedMethod<T> extends MarkedSite<T> {
  /** Runs the method to completion in a request scope. Resolves with the reason if one of its guards skipped it. */
  readonly call: (...args: unknown[]) => Promise<string | undefined>;
}

interface Mark<T> {
  readonly decorator: string;
  readonly property: string | symbol;
  readonly note: T;
}

/**
 * Notes that a feature is to call a method; it stays as it is.
 *
 * @param feature a `Symbol.for`, by which {@link markedMethods} finds it
 * @param decorator as in '@OnSignal'
 * @param note made with the name of the method, for errors
 * @throws LockConfigurationError when it is no method of an instance
 */
export function markMethod<T>(
  feature: symbol,
  decorator: string,
  note: (site: string) => T,
): MethodDecorator {
  return (target, property, descriptor: PropertyDescriptor) => {
    const site = siteOf(target, property);
    if (typeof descriptor.value !== 'function' || typeof target === 'function') {
      throw new LockConfigurationError(
        `${decorator} is on ${site}, which is ${typeof target === 'function' ? 'static' : show(descriptor.value)}; put it on an instance method of a provider.`,
      );
    }
    const marks = [...marksOf<T>(feature, target), { decorator, property, note: note(site) }];
    Reflect.defineMetadata(feature, marks, target);
  };
}

/** All of them, once for each instance that Nest keeps; a method that was overridden without the decorator has none. */
export function* markedMethods<T>(feature: symbol, providers: NestProviders): Iterable<MarkedMethod<T>> {
  const seen = new Set<unknown>();
  for (const { prototype, instance, isStatic } of providers) {
    if (!prototype || !isStatic || typeof instance !== 'object' || instance === null || seen.has(instance))
      continue;
    seen.add(instance);
    const found = new Set<string | symbol>();
    for (let level: object | null = prototype; level && level !== Object.prototype;) {
      for (const { decorator, property, note } of marksOf<T>(feature, level)) {
        if (found.has(property)) continue;
        const site = siteOf(level, property);
        const call = async (...args: unknown[]): Promise<string | undefined> => {
          let skipped: string | undefined;
          const scope = new RequestScope();
          scope.onSkip = (skippedSite, why) => {
            if (skippedSite === site) skipped = why;
          };
          const method = Reflect.get(instance, property) as () => unknown;
          await scope.run(() => invoke({ decorator, site, lazy: 'consume' }, method, instance, args));
          return skipped;
        };
        yield { site: siteOf(prototype, property), note, call };
      }
      for (const property of Reflect.ownKeys(level)) found.add(property);
      level = Object.getPrototypeOf(level) as object | null;
    }
  }
}

/** Where marked methods are that nobody can call by themselves: Nest makes their instances anew, as for each request. */
export function fleetingMethods<T>(feature: symbol, providers: NestProviders): readonly MarkedSite<T>[] {
  const found = new Map<string, MarkedSite<T>>();
  for (const { prototype, isStatic } of providers) {
    if (!prototype || isStatic) continue;
    for (let level: object | null = prototype; level; level = Reflect.getPrototypeOf(level))
      for (const { property, note } of marksOf<T>(feature, level)) {
        const site = siteOf(prototype, property);
        found.set(site, { site, note });
      }
  }
  return [...found.values()];
}

function marksOf<T>(feature: symbol, target: object): readonly Mark<T>[] {
  return (Reflect.getOwnMetadata(feature, target) as readonly Mark<T>[] | undefined) ?? [];
}
