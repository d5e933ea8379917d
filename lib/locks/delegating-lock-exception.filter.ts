import { isPromise } from 'node:util/types';
import {
  Catch,
  HttpException,
  HttpStatus,
  Inject,
  type ArgumentsHost,
  type ExceptionFilter,
} from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost } from '@nestjs/core';
import { isObservable, type Observable } from 'rxjs';
import { LockError } from '../common/errors/errors.js';
import { setImmediate } from '../common/async/native-scheduling.js';
import { catches, globalFiltersOf } from '../nest/internals/enhancer-metadata.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { HttpReply } from '../nest/handlers/http-reply.js';
import { LockExceptionFilter } from './lock-exception.filter.js';

const log = nestLogSink(LockExceptionFilter.name);
/** The requests that have been passed on. The application's filter may hand the lock error back. */
const delegated = new WeakSet<ArgumentsHost>();

/**
 * Answers the lock errors of routes in the application's own format. It passes an `HttpException` with the status and
 * body of `LockExceptionFilter`, and the lock error as its `cause`, to the global filter that Nest would choose for that
 * exception. Without such a filter, and on other transports, it answers as `LockExceptionFilter` does.
 *
 * Before it delegates, it sets `Retry-After` for a 503 and logs the error of a 500. Filters with request scope are
 * not considered.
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
    const { retryAfterSeconds, ...body } = this.refusalOf(error);
    const exception = new HttpException(body, body.statusCode, { cause: error });
    const target = this.targetOf(exception);
    if (!target) return super.catch(error, host);

    delegated.add(host);
    // the response hides programming errors, so they must be logged
    if (body.statusCode === HttpStatus.INTERNAL_SERVER_ERROR) log.error(error.message, error.stack);
    const reply = new HttpReply(this.httpHost.httpAdapter, host);
    if (retryAfterSeconds !== undefined && !reply.hasStarted)
      reply.setHeader('Retry-After', String(retryAfterSeconds));

    // A filter for GraphQL or a microservice returns its answer instead of sending it. Nest would then answer for the
    // lock error, with status 500.
    const answerIfReturned = (result: unknown): void => {
      if (!(result instanceof Error) && !isObservable(result)) return;
      setImmediate(() => {
        if (!reply.hasStarted) reply.send(body);
      });
    };
    const result: unknown = target.catch(exception, host);
    // A rejection stays unhandled, as it does when Nest calls the filter.
    if (isPromise(result)) void result.then(answerIfReturned);
    else answerIfReturned(result);
  }

  private targetOf(exception: HttpException): ExceptionFilter | undefined {
    return globalFiltersOf(this.applicationConfig).findLast(
      (filter) => !(filter instanceof DelegatingLockExceptionFilter) && catches(filter, exception),
    );
  }
}
