import type { InjectionToken } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { isFired, SCHEDULE_OPTIONS, type Schedule } from './schedule.js';

export type NestModule = ModulesContainer extends Map<string, infer M> ? M : never;

/** What Nest knows of a provider or controller. */
export interface NestProvider {
  /** That has it. */
  readonly module: NestModule;
  /** Of the class that it is, or will be when a request comes; undefined for what is no object. */
  readonly prototype: object | undefined;
  readonly instance: unknown;
  /** Whether there is one instance, for as long as the application runs. */
  readonly isStatic: boolean;
  readonly token: InjectionToken;
}

/** Everything that an application is made of. */
export class NestProviders {
  constructor(readonly modules: ModulesContainer) {}

  *[Symbol.iterator](): Iterator<NestProvider> {
    for (const module of this.modules.values()) {
      for (const wrapper of [...module.providers.values(), ...module.controllers.values()]) {
        const { metatype, inject, instance } = wrapper as Made;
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

  /** Whether something in this process calls methods with such a schedule. */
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

interface Made {
  readonly metatype: unknown;
  /** What a factory asks for; nothing for a class. */
  readonly inject?: unknown;
  readonly instance: unknown;
}

function prototypeOf({ metatype, inject, instance }: Made): object | undefined {
  // one that Nest keeps may be of another class than its token; one for each request is not there yet
  if (typeof instance === 'object' && instance !== null) {
    return (Object.getPrototypeOf(instance) ?? undefined) as object | undefined;
  }
  const isClass = typeof metatype === 'function' && !Array.isArray(inject);
  return isClass ? (metatype.prototype as object | undefined) : undefined;
}
