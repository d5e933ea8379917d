/** Finds the classes whose requests can reach certain locks or jobs, so that other requests need no scope. */
import { Scope } from '@nestjs/common';
import { LazyModuleLoader, ModuleRef, ModulesContainer } from '@nestjs/core';
import { hasMethods } from '../../common/reflection.js';
import type { GuardOptions } from '../../core/input/options.js';
import { guardsOf } from '../discovery/guard-record.js';
import { lockInterceptorOptions } from '../discovery/interceptor-record.js';
import { mayHaveRecords } from '../discovery/method-records.js';
import { prototypeOf } from '../discovery/nest-providers.js';
import { dependenciesOf, globalEnhancersOf, type Wrapper } from '../internals/dependency-graph.js';
import { methodOf, scheduleOf } from '../internals/schedule.js';
import { isLockServiceToken } from '../tokens/lock.tokens.js';

/** These give access to any provider at run time. A CQRS bus finds its handlers this way. */
const LOCATORS: ReadonlySet<unknown> = new Set([ModuleRef, ModulesContainer, LazyModuleLoader]);

/** `request-locks` are those with `holdUntil: 'request'`. A `job` is a guarded, scheduled method. */
type Wanted = 'request-locks' | 'any-lock' | 'job';

/**
 * Returns the prototypes of the providers and controllers that declare such a lock or job, or can call a lock service,
 * themselves or through a dependency or enhancer. Call it after Nest has created the instances.
 */
export function prototypesReaching(
  wanted: Wanted,
  modules: ModulesContainer,
): ReadonlySet<object | undefined> {
  const hosts = [...modules.values()].flatMap((one) => [
    ...one.providers.values(),
    ...one.controllers.values(),
  ]);
  // Only the call of a handler counts as that of a route, and not the call of an enhancer.
  const globals = wanted === 'job' ? [] : [...modules.values()].flatMap(globalEnhancersOf);
  const dependents = new Map<Wrapper, Wrapper[]>();
  const needing = new Set<Wrapper>();
  // Both loops also visit the entries that they add.
  const all = new Set([...hosts, ...globals]);
  for (const wrapper of all) {
    // No service of this package calls a job for its caller.
    if (wanted === 'job' && isOwnToken(wrapper.token)) continue;
    const prototype = decoratedPrototypeOf(wrapper);
    if (isSource(wrapper, prototype, wanted)) needing.add(wrapper);
    // A lock interceptor uses its service only with the options that it declares.
    if (prototype && lockInterceptorOptions(prototype)) continue;
    for (const dependency of dependenciesOf(wrapper)) {
      all.add(dependency);
      if (!dependents.get(dependency)?.push(wrapper)) dependents.set(dependency, [wrapper]);
    }
  }
  for (const wrapper of needing)
    for (const dependent of dependents.get(wrapper) ?? []) needing.add(dependent);
  return new Set((globals.some((one) => needing.has(one)) ? hosts : [...needing]).map(prototypeOf));
}

export function hasGuardedJob(prototype: object | undefined): boolean {
  if (!prototype) return false;
  return guardsOf(prototype).some(({ property }) => scheduleOf(methodOf(prototype, property)) !== undefined);
}

function isOwnToken(token: unknown): boolean {
  return typeof token === 'symbol' && Symbol.keyFor(token)?.startsWith('nestjs-interlock.') === true;
}

function decoratedPrototypeOf(wrapper: Wrapper): object | undefined {
  const prototype = prototypeOf(wrapper);
  return prototype && mayHaveRecords(prototype) ? prototype : undefined;
}

function isSource(wrapper: Wrapper, prototype: object | undefined, wanted: Wanted): boolean {
  if (isLockServiceToken(wrapper.token) || LOCATORS.has(wrapper.token)) return true;
  // Nest 11 resolves the dependencies of a request-scoped provider only on its first request.
  if (wrapper.scope === Scope.REQUEST) return true;
  // The scheduler's registry can fire any job.
  if (wanted === 'job') return hasMethods(prototypeOf(wrapper), 'getCronJobs') || hasGuardedJob(prototype);
  if (!prototype) return false;
  return wanted === 'any-lock' ? declaredLocksOf(prototype).length > 0 : declaresRequestLock(prototype);
}

export function declaresRequestLock(prototype: object | undefined): boolean {
  return (
    prototype !== undefined && declaredLocksOf(prototype).some(({ holdUntil }) => holdUntil === 'request')
  );
}

function declaredLocksOf(prototype: object): GuardOptions[] {
  const declared = [lockInterceptorOptions(prototype), ...guardsOf(prototype).map(({ lock }) => lock)];
  return declared.filter((options) => options !== undefined);
}
