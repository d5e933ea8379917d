/** Lets one of the application's exception filters format the response to a lock error. */
import { isPromise } from 'node:util/types';
import { HttpException, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import type { HttpAdapterHost } from '@nestjs/core';
import { isObservable } from 'rxjs';
import { setImmediate } from '../common/async/native-scheduling.js';
import type { LockError } from '../common/errors/errors.js';
import { HttpReply } from '../nest/handlers/http-reply.js';
import { logIfInternal, type Refusal } from './refusal.js';

interface Delegation {
  readonly error: LockError;
  readonly refusal: Refusal;
  /** The error that `target` gets in place of the lock error. */
  readonly exception: Error;
  readonly target: ExceptionFilter;
}

const offered = new WeakMap<ArgumentsHost, readonly ExceptionFilter[]>();

/** Records the global filters of a request, because the application's configuration lacks those with request scope. */
export function offerFilters(host: ArgumentsHost, filters: readonly ExceptionFilter[]): void {
  offered.set(host, filters);
}

export function offeredFilters(host: ArgumentsHost): readonly ExceptionFilter[] | undefined {
  return offered.get(host);
}

export function exceptionOf(
  { retryAfterSeconds: _header, ...body }: Refusal,
  cause: LockError,
): HttpException {
  return new HttpException(body, body.statusCode, { cause });
}

/** Calls the filter for a route or a resolver, and returns the result for Nest. */
export function delegate(delegation: Delegation, host: ArgumentsHost, adapterHost: HttpAdapterHost): unknown {
  const { error, refusal, exception, target } = delegation;
  logIfInternal(refusal, error);
  if (host.getType() === 'http') return answerRoute(delegation, host, adapterHost);
  const result: unknown = target.catch(exception, host);
  // Without a result, Nest would throw the lock error.
  if (!result) throw exception;
  return result;
}

function answerRoute(delegation: Delegation, host: ArgumentsHost, { httpAdapter }: HttpAdapterHost): void {
  const { refusal, exception, target } = delegation;
  const { retryAfterSeconds, ...body } = refusal;
  const reply = new HttpReply(httpAdapter, host);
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
