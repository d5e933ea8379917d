/** Keeps an application's catch-all exception filter from hiding a global `LockExceptionFilter`. */
import {
  Catch,
  Inject,
  Module,
  type ArgumentsHost,
  type ExceptionFilter,
  type NestModule,
  type Type,
} from '@nestjs/common';
import { ApplicationConfig } from '@nestjs/core';
import { LockError } from '../common/errors/errors.js';
import { catches, caughtTypesOf, globalFiltersOf } from '../nest/internals/enhancer-metadata.js';
import { isLockExceptionFilter } from './lock-exception.filter.js';

/**
 * Nest tries the global filters from last to first. This module appends `LockExceptionFilter` again, followed by the
 * later filters that name a lock error, so that the lock errors of routes and resolvers are handled as if there were no
 * catch-all.
 */
@Module({})
export class FilterPrecedenceModule implements NestModule {
  constructor(@Inject(ApplicationConfig) private readonly config: ApplicationConfig) {}

  /** Nest calls this after `useGlobalFilters`, and before it binds the routes and resolvers. */
  configure(): void {
    // In preview mode, Nest calls this without having called the constructor.
    if (!this.config) return;
    const filters = globalFiltersOf(this.config);
    const first = filters.findIndex(isLockExceptionFilter);
    if (first < 0 || first === filters.length - 1) return;
    for (const filter of filters.slice(first)) {
      const types = lockErrorsOf(filter);
      if (types.length > 0) this.config.addGlobalFilter(forwarderTo(filter, types, filters));
    }
  }
}

/** The lock errors that a filter names. A subclass of `LockExceptionFilter` that names none takes them all. */
function lockErrorsOf(filter: ExceptionFilter): readonly Type[] {
  const named = caughtTypesOf(filter).filter(isLockErrorClass);
  return named.length === 0 && isLockExceptionFilter(filter) ? [LockError] : named;
}

/** Recognized by its static members, because it may come from another copy of this package. */
function isLockErrorClass(type: unknown): type is Type {
  return typeof type === 'function' && 'kind' in type && 'defaultCode' in type;
}

/**
 * Catches only `types`, because a filter may name other errors too, for which it must keep its position. Nest also gives
 * the forwarder to message handlers that it binds later, whose catch-all may settle the message, so those keep Nest's order.
 */
function forwarderTo(
  filter: ExceptionFilter,
  types: readonly Type[],
  registered: readonly ExceptionFilter[],
): ExceptionFilter {
  @Catch(...types)
  class LockErrorForwarder implements ExceptionFilter {
    catch(error: unknown, host: ArgumentsHost): unknown {
      if (['http', 'graphql'].includes(host.getType())) return filter.catch(error, host);
      return (registered.findLast((one) => catches(one, error)) ?? filter).catch(error, host);
    }
  }
  return new LockErrorForwarder();
}
