/** Marks the routes and resolvers that may call a scheduled method, by patching Nest's private InterceptorsConsumer. */
import type { NestProviders } from '../discovery/nest-providers.js';
import { hasGuardedJob, prototypesReaching } from '../handlers/boundary-demand.js';
import { runAsRoute } from '../handlers/route-calls.js';
import { PATCHES } from '../patching/patches.js';

/**
 * An async context has a cost. A class that shows no way to a job can still get there, as through `app.get()` or a
 * callback, so this many requests of each of its handlers are marked, and all of them once one has called a job.
 */
const MAX_UNUSED_MARKS = 1_000;

type Intercept = (
  this: object,
  interceptors: unknown,
  args: unknown,
  instance: object | undefined,
  method: object,
  next: () => Promise<unknown>,
  type?: unknown,
  ...rest: unknown[]
) => unknown;

const patched = new WeakSet<object>();
/** The prototypes whose routes can call a job. */
const jobCallers = new WeakSet<object>();
const unusedMarks = new WeakMap<object, number>();

/**
 * Does nothing for an application without a guarded, scheduled method. Call after Nest has created the instances.
 *
 * @param consumer the prototype of Nest's InterceptorsConsumer
 */
export function markRoutes(consumer: object, providers: NestProviders): void {
  if (!providers.decorated().some(({ prototype }) => hasGuardedJob(prototype))) return;
  for (const one of prototypesReaching('job', providers.modules)) if (one) jobCallers.add(one);
  if (patched.has(consumer)) return;
  patched.add(consumer);
  if ('intercept' in consumer) PATCHES.routes.override<Intercept>(consumer, 'intercept', marking);
  else PATCHES.routes.warnOfMissing('intercept');
}

function marking(intercept: Intercept): Intercept {
  return function (interceptors, args, instance, method, next, type, ...rest) {
    const prototype = (Object.getPrototypeOf(instance ?? {}) ?? Object.prototype) as object;
    const isMarked =
      (type === 'http' || type === 'graphql') && (jobCallers.has(prototype) || tryMark(method));
    const handler = isMarked ? () => runAsRoute(next, () => void jobCallers.add(prototype)) : next;
    return intercept.call(this, interceptors, args, instance, method, handler, type, ...rest);
  };
}

function tryMark(method: object): boolean {
  const count = unusedMarks.get(method) ?? 0;
  if (count < MAX_UNUSED_MARKS) unusedMarks.set(method, count + 1);
  return count < MAX_UNUSED_MARKS;
}
