/** Calls a decorated method and applies the decorator's policy to lazy results. */
import { finished } from 'node:stream/promises';
import { fromEvent, lastValueFrom, NEVER, takeUntil, tap } from 'rxjs';
import { needsReader, needsSubscriber } from '../../core/lease/lazy-result.js';
import { replayMissedMessages } from '../internals/grpc.js';
import { isStreamedBody, isWebResponse } from '../internals/streamed-results.js';
import { handlerCallAt } from '../handlers/handler-call.js';
import { isStreamedBy, unobservedRoutes } from '../handlers/streamed-route.js';
import { runAsBoundary } from './boundary.js';
import { refuseGenerator, refuseLazy } from './guarded-method.js';
import type { Method } from './method-wrapper.js';
import { callAsConsumer } from './observable-results.js';
import { warnOfReturnedFunction } from './returned-function.js';
import { nestLogSink } from '../logging/log-sink.js';
import { WarnOnce } from '../../common/errors/warn-once.js';

/** Describes how a decorator treats a result whose work starts only when it is consumed. */
export interface Invocation {
  readonly decorator: string;
  readonly site: string;
  /**
   * `hold`: the guard receives the result untouched, and covers or refuses it. `observe`: it covers Observables but no streams.
   * `reject`: it covers neither. `consume`: there is no caller, so the result is consumed here.
   */
  readonly lazy: 'hold' | 'observe' | 'reject' | 'consume';
  /** Unsubscribes from a consumed Observable. That has then not succeeded, so the call rejects with the reason. */
  readonly until?: AbortSignal | undefined;
}

const warned = new WarnOnce<Method>();

/**
 * Calls a user's method for a decorator. Lazy work either runs under the decorator's guarantee or is reported. The call
 * is a boundary of `holdUntil: 'request'`, except with `hold`, whose work outlasts it.
 */
export function invoke(how: Invocation, method: Method, self: object, args: readonly unknown[]): unknown {
  replayMissedMessages(args[0]);
  if (how.lazy === 'hold') return Reflect.apply(method, self, args);
  return runAsBoundary(() => settle(how, method, () => Reflect.apply(method, self, args)));
}

async function settle(
  { decorator, site, lazy, until }: Invocation,
  method: Method,
  call: () => unknown,
): Promise<unknown> {
  const returned = await (lazy === 'consume' ? callAsConsumer(site, call) : call());
  const result = (lazy === 'reject' ? refuseLazy : refuseGenerator)(decorator, returned, site);
  warnOfReturnedFunction(decorator, site, result);
  if (lazy === 'consume') {
    if (needsSubscriber(result)) {
      until?.throwIfAborted();
      const end = until ? fromEvent(until, 'abort').pipe(tap(() => until.throwIfAborted())) : NEVER;
      return lastValueFrom(result.pipe(takeUntil(end)), { defaultValue: undefined });
    }
    if (needsReader(result)) return finished(result.resume(), { writable: false });
  } else if ((needsReader(result) || isStreamedReply(result, site)) && warned.markIfNew(method)) {
    nestLogSink('LockService').warn(
      `${site} returned a stream, which is read outside the guarantee of ${decorator.replace(/\(.*/, '')}. Await pipeline() inside the method.`,
    );
  }
  return result;
}

/**
 * Whether the method is the running HTTP route or an unobserved one, and Nest streams its iterable. The body of a
 * Response is often complete already.
 */
function isStreamedReply(result: unknown, site: string): boolean {
  if (!isStreamedBody(result)) return false;
  if (!unobservedRoutes.has(site) && !isStreamedBy(handlerCallAt(site), result)) return false;
  return !isWebResponse(result);
}
