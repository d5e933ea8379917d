/** Chooses the global exception filter that answers a lock error. */
import { Catch, HttpStatus, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import type { HttpAdapterHost } from '@nestjs/core';
import { LockError } from '../common/errors/errors.js';
import { isObject } from '../common/reflection.js';
import { hasResponse } from '../nest/handlers/http-reply.js';
import { catches, caughtTypesOf } from '../nest/internals/enhancer-metadata.js';
import { delegate, exceptionOf, offerFilters } from './filter-delegation.js';
import { isLockExceptionFilter, LockExceptionFilter } from './lock-exception.filter.js';
import type { RefusalLogger } from './refusal-logger.js';
import { refusalFor } from './refusal.js';

/** Every loaded copy of this package adds its own dispatchers. */
const DISPATCHER = Symbol.for('nestjs-interlock.error-dispatcher');

/**
 * On routes and resolvers, the last filter that is meant for the error gets it. Otherwise the application's filter
 * gets the response as an `HttpException`, and without one, `LockExceptionFilter` answers.
 *
 * Elsewhere Nest's order applies, because the catch-all filter of a message handler may have to settle the message.
 */
@Catch(LockError)
export class LockErrorDispatcher implements ExceptionFilter {
  readonly [DISPATCHER] = true;

  /** @param filters returns the application's global filters, in the order of their registration */
  constructor(
    private readonly adapterHost: HttpAdapterHost,
    private readonly log: RefusalLogger,
    private readonly filters: () => readonly ExceptionFilter[],
  ) {}

  catch(error: LockError, host: ArgumentsHost): unknown {
    const type = host.getType<string>();
    const filters = this.filters();
    if ((type === 'http' && hasResponse(host)) || type === 'graphql')
      return this.answerClient(error, host, filters);
    const filter = filters.findLast((one) => catches(one, error));
    if (filter) return filter.catch(error, host);
    // A bot or a consumer has no client to answer. Without a result, Nest logs the error and throws it to the library.
    return type === 'rpc' ? this.answerItself(error, host) : undefined;
  }

  private answerClient(error: LockError, host: ArgumentsHost, filters: readonly ExceptionFilter[]): unknown {
    const named = filters.findLast((one) => isMeantFor(one, error));
    if (named) {
      offerFilters(host, filters);
      return named.catch(error, host);
    }
    this.log.add(error);
    const refusal = refusalFor(error);
    // Error trackers ignore an HttpException, but must report a mistake of the application. The original error cannot
    // be passed on, because many filters send the message of an unknown error to the client.
    const isMistake = refusal.statusCode === HttpStatus.INTERNAL_SERVER_ERROR;
    const unknown = isMistake ? [new Error(refusal.message, { cause: error })] : [];
    for (const exception of [...unknown, exceptionOf(refusal, error)]) {
      const target = filters.findLast((one) => !isLockExceptionFilter(one) && catches(one, exception));
      if (target) return delegate({ error, refusal, exception, target }, host, this.adapterHost);
    }
    return this.answerItself(error, host);
  }

  private answerItself(error: LockError, host: ArgumentsHost): unknown {
    return new LockExceptionFilter(this.adapterHost).catch(error, host);
  }
}

/** Omits the dispatchers, and the values that Nest cannot call. */
export function applicationFilters(filters: readonly ExceptionFilter[]): ExceptionFilter[] {
  return filters.filter((filter) => isObject(filter) && 'catch' in filter && !(DISPATCHER in filter));
}

/** Whether the filter names a class of this lock error. A subclass of `LockExceptionFilter` that names none takes all. */
function isMeantFor(filter: ExceptionFilter, error: LockError): boolean {
  const named = caughtTypesOf(filter).filter(isLockErrorClass);
  return named.length > 0 ? named.some((type) => error instanceof type) : isLockExceptionFilter(filter);
}

/** Recognized by its static members, because it may come from another copy of this package. */
function isLockErrorClass(type: unknown): type is typeof LockError {
  return typeof type === 'function' && 'kind' in type && 'defaultCode' in type;
}
