/** Enumerates the providers and controllers of an application. */
import type { InjectionToken } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { isFired, SCHEDULE_OPTIONS, type Schedule } from '../internals/schedule.js';

export type NestModule = ModulesContainer extends Map<string, infer M> ? M : never;

/** A provider or controller. */
export interface NestProvider {
  readonly module: NestModule;
  /** The prototype of its current or future instances; undefined if it is not an object. */
  readonly prototype: object | undefined;
  readonly instance: unknown;
  /** Whether it is a singleton. */
  readonly isStatic: boolean;
  readonly token: InjectionToken;
}

/** A live view of the application's providers and controllers. */
export class NestProviders {
  constructor(readonly modules: ModulesContainer) {}

  *[Symbol.iterator](): Iterator<NestProvider> {
    for (const module of this.modules.values()) {
      for (const wrapper of [...module.providers.values(), ...module.controllers.values()]) {
        const { metatype, inject, instance } = wrapper as ProviderDefinition;
        yield {
          module,
          token: wrapper.token,
          prototype: prototypeOf({ metatype, inject, instance }),
          instance,
          isStatic: wrapper.isDependencyTreeStatic() && !wrapper.isTransient,
        };
      }
    }
  }

  *instances(): Iterable<unknown> {
    for (const { instance } of this) yield instance;
  }

  /** The instance of the first provider with that token, in any module. */
  get(token: symbol): unknown {
    for (const { providers } of this.modules.values())
      if (providers.has(token)) return providers.get(token)?.instance;
    return undefined;
  }

  *tokens(): Iterable<unknown> {
    for (const { providers } of this.modules.values()) yield* providers.keys();
  }

  /** Whether a `ScheduleModule` in this application runs methods with this schedule. */
  fires(schedule: Schedule): boolean {
    return [...this.modules.values()].some(({ providers }) => {
      const options = providers.get(SCHEDULE_OPTIONS);
      if (options) return isFired(schedule, options.instance);
      // up to 4.0.0, @nestjs/schedule has no options and fires every kind
      const hasScheduler = [...providers.values()].some(
        ({ metatype }) => 'mountCron' in Object(metatype?.prototype),
      );
      return hasScheduler && isFired(schedule, { cronJobs: true, intervals: true, timeouts: true });
    });
  }
}

interface ProviderDefinition {
  readonly metatype: unknown;
  /** A factory's dependencies; absent for a class. */
  readonly inject?: unknown;
  readonly instance: unknown;
}

function prototypeOf({ metatype, inject, instance }: ProviderDefinition): object | undefined {
  // a singleton's class may differ from its token; a request-scoped instance does not exist yet
  if (typeof instance === 'object' && instance !== null) {
    return (Object.getPrototypeOf(instance) ?? undefined) as object | undefined;
  }
  const isClass = typeof metatype === 'function' && !Array.isArray(inject);
  return isClass ? (metatype.prototype as object | undefined) : undefined;
}
