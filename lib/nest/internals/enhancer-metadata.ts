/** Reads and writes the enhancers of classes and methods through Nest's private metadata keys. */
import type { ExceptionFilter } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { isObject } from '../../common/reflection.js';

const FILTERS = '__exceptionFilters__';

/** The classes and instances that `@UseInterceptors` has put on a class or method. */
export function interceptorsOf(target: object): readonly unknown[] {
  return (Reflect.getMetadata('__interceptors__', target) as unknown[] | undefined) ?? [];
}

/** The classes and instances that `@UseGuards` has put on a class or method. */
export function nestGuardsOf(target: object): readonly unknown[] {
  return (Reflect.getMetadata('__guards__', target) as unknown[] | undefined) ?? [];
}

/** The arguments of a filter's `@Catch`; none for a catch-all. */
export function caughtTypesOf(filter: object): readonly unknown[] {
  return (
    (Reflect.getMetadata('__filterCatchExceptions__', filter.constructor ?? filter) as
      | unknown[]
      | undefined) ?? []
  );
}

export function catches(filter: object, error: unknown): boolean {
  const types = caughtTypesOf(filter);
  return types.length === 0 || types.some((type) => typeof type === 'function' && error instanceof type);
}

/** The global filters that Nest can call. It tries them from last to first. */
export function globalFiltersOf(config: ApplicationConfig): ExceptionFilter[] {
  return config.getGlobalFilters().filter((filter) => isObject(filter) && 'catch' in filter);
}

export function isGateway(type: object): boolean {
  return Reflect.hasMetadata('websockets:is_gateway', type);
}

/** Adds a filter that Nest tries after all others of the class, and returns a function that removes it. */
export function addFallbackFilter(type: object, filter: object): () => void {
  const others = (): unknown[] =>
    ((Reflect.getMetadata(FILTERS, type) as unknown[] | undefined) ?? []).filter((one) => one !== filter);
  Reflect.defineMetadata(FILTERS, [filter, ...others()], type);
  return () => Reflect.defineMetadata(FILTERS, others(), type);
}
