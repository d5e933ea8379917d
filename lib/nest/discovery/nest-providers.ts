/** Enumerates the providers and controllers of an application. */
import type { InjectionToken } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import type { Wrapper } from '../internals/dependency-graph.js';
import type { NestModule } from '../internals/module-order.js';
import { isFiredBy, type Schedule } from '../internals/schedule.js';
import { mayHaveRecords } from './method-records.js';

/** A provider or controller. */
export interface NestProvider {
  readonly module: NestModule;
  /** The prototype of its current or future instances; undefined if it is not an object. */
  readonly prototype: object | undefined;
  readonly instance: unknown;
  /** Whether it is a singleton. Do not read it while Nest creates the instances: Nest 10 caches the premature result. */
  readonly isStatic: boolean;
  readonly token: InjectionToken;
}

/** A class, because object literals with a getter are slow to create in the thousands. */
class ProviderView implements NestProvider {
  readonly prototype: object | undefined;
  readonly instance: unknown;

  constructor(
    readonly module: NestModule,
    private readonly wrapper: Wrapper,
  ) {
    this.prototype = prototypeOf(wrapper);
    this.instance = wrapper.instance;
  }

  get isStatic(): boolean {
    return this.wrapper.isDependencyTreeStatic() && !this.wrapper.isTransient;
  }

  get token(): InjectionToken {
    return this.wrapper.token;
  }
}

/** A live view, module by module. `DiscoveryService` would move all controllers last, which reorders their handlers. */
export class NestProviders {
  constructor(readonly modules: ModulesContainer) {}

  [Symbol.iterator](): Iterator<NestProvider> {
    return this.all().values();
  }

  /** Those that may have a decorator of this package. Most providers have none, and need no further inspection. */
  decorated(): NestProvider[] {
    return this.all().filter(({ prototype }) => prototype && mayHaveRecords(prototype));
  }

  instances(): unknown[] {
    return this.all().map(({ instance }) => instance);
  }

  /** The instance of the first provider with that token, in any module. */
  get(token: symbol): unknown {
    for (const { providers } of this.modules.values())
      if (providers.has(token)) return providers.get(token)?.instance;
    return undefined;
  }

  tokens(): unknown[] {
    return [...this.modules.values()].flatMap(({ providers }) => [...providers.keys()]);
  }

  /** Whether a `ScheduleModule` in this application runs methods with this schedule. */
  fires(schedule: Schedule): boolean {
    return this.schedulersOf(schedule) > 0;
  }

  /** The number of `ScheduleModule` instances that run methods with this schedule. */
  schedulersOf(schedule: Schedule): number {
    return [...this.modules.values()].filter((module) => isFiredBy(module, schedule)).length;
  }

  private all(): NestProvider[] {
    const all: NestProvider[] = [];
    for (const module of this.modules.values()) {
      const add = (wrapper: Wrapper): unknown => all.push(new ProviderView(module, wrapper));
      module.providers.forEach(add);
      module.controllers.forEach(add);
    }
    return all;
  }
}

interface ProviderDefinition {
  readonly metatype: unknown;
  /** A factory's dependencies; absent for a class. */
  readonly inject?: unknown;
  readonly instance: unknown;
}

export function prototypeOf({ metatype, inject, instance }: ProviderDefinition): object | undefined {
  // a singleton's class may differ from its token; a request-scoped instance does not exist yet
  if (typeof instance === 'object' && instance !== null) {
    return (Object.getPrototypeOf(instance) ?? undefined) as object | undefined;
  }
  const isClass = typeof metatype === 'function' && !Array.isArray(inject);
  return isClass ? (metatype.prototype as object | undefined) : undefined;
}
