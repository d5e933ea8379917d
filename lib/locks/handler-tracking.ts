import { isPromise } from 'node:util/types';
import { enclosingScopes } from '../core/context.js';
import { findRequestScope } from '../core/request-scope.js';
import { LockError, quote } from '../seam/errors.js';
import { wrapMethod, type Method } from './method-wrapper.js';

const TRACKED = Symbol.for('nestjs-interlock.tracked-handler');

/**
 * Makes a handler report its Promise to the locks around it. An interceptor sees only the next interceptor's
 * Observable, which a timeout can end while the handler is still running.
 */
export function trackHandler(method: Method): Method {
  if (Reflect.hasOwnMetadata(TRACKED, method)) return method;
  const wrapper = wrapMethod(method, (self, args) => {
    const scopes = enclosingScopes().filter(({ handler }) => handler?.method === wrapper);
    const [ended] = scopes.filter(({ open, handler }) => !open && !handler?.started);
    if (ended && !scopes[0]?.open) {
      const { key } = ended.lease;
      throw new LockError(
        `The request ended and released ${quote(key)} before its handler started, so the handler was not run.`,
        { key },
      );
    }
    for (const { handler } of scopes) if (handler) handler.started = true;
    const result = Reflect.apply(method, self, args);
    if (!isPromise(result)) return result;
    const request = findRequestScope();
    if (!request && scopes.length === 0) return result;
    request?.extendUntil(result);
    for (const { handler } of scopes) {
      if (!handler) continue;
      const done = (): void => void handler.running.delete(result);
      handler.running.add(result);
      result.then(done, done);
    }
    return result;
  });
  Reflect.defineMetadata(TRACKED, true, wrapper);
  return wrapper;
}
