/** Lets a test's setup file replace the services that guarded code lacks. */

export type ServiceKind = 'locks' | 'leaders' | 'shards' | 'jobs';

/** Returns `injected` if it is a real service, and otherwise its replacement. */
type ServiceFallback = (kind: ServiceKind, injected: unknown, instance: object) => unknown;

/** On the global object, because a test can reset its modules, or load another copy than its setup file. */
const FALLBACK = Symbol.for('nestjs-interlock.service-fallback');
const shared = globalThis as { [FALLBACK]?: ServiceFallback };

export function setServiceFallback(fallback: ServiceFallback): void {
  shared[FALLBACK] = fallback;
}

/** Returns the service that a guarded call of the instance uses. Outside tests, that is always `injected`. */
export function withFallback(kind: ServiceKind, injected: unknown, instance: unknown): unknown {
  const fallback = shared[FALLBACK];
  if (!fallback || typeof instance !== 'object' || instance === null) return injected;
  return fallback(kind, injected, instance);
}
