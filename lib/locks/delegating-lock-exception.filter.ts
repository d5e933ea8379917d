import { Catch, Inject, type ArgumentsHost } from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost } from '@nestjs/core';
import type { Observable } from 'rxjs';
import { LockError } from '../common/errors/errors.js';
import { catches, globalFiltersOf } from '../nest/internals/enhancer-metadata.js';
import { delegate, exceptionOf, offeredFilters } from './filter-delegation.js';
import { LockExceptionFilter } from './lock-exception.filter.js';

/** The requests that have been passed on. The application's filter may hand the lock error back. */
const delegated = new WeakSet<ArgumentsHost>();

/**
 * Answers the lock errors of routes in the application's own format. It passes an `HttpException` with the status and
 * body of `LockExceptionFilter`, and the lock error as its `cause`, to the global filter that Nest would choose for that
 * exception. Without such a filter, and on other transports, it answers as `LockExceptionFilter` does.
 *
 * Before it delegates, it sets `Retry-After` for a 503 and logs the error of a 500.
 *
 * `LockModule` delegates without a registered filter. Extend this class to change the status or the body.
 *
 * @example
 * { provide: APP_FILTER, useClass: DelegatingLockExceptionFilter }
 */
@Catch(LockError)
export class DelegatingLockExceptionFilter extends LockExceptionFilter {
  constructor(
    @Inject(HttpAdapterHost) private readonly httpHost: HttpAdapterHost,
    @Inject(ApplicationConfig) private readonly applicationConfig: ApplicationConfig,
  ) {
    super(httpHost);
  }

  override catch(error: LockError, host: ArgumentsHost): void | Observable<never> {
    if (host.getType() !== 'http' || delegated.has(host)) return super.catch(error, host);
    const refusal = this.refusalOf(error);
    const exception = exceptionOf(refusal, error);
    const target = (offeredFilters(host) ?? globalFiltersOf(this.applicationConfig)).findLast(
      (filter) => !(filter instanceof DelegatingLockExceptionFilter) && catches(filter, exception),
    );
    if (!target) return super.catch(error, host);
    delegated.add(host);
    delegate({ error, refusal, exception, target }, host, this.httpHost);
  }
}
