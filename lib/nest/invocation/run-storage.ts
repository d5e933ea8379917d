import { AsyncLocalStorage } from 'node:async_hooks';

/** What decorators know of a job run. A run of an older release has no listener. */
export interface CallListener {
  /** @param wrapper one of the decorators around the method */
  readonly onGuardedCall?: (self: object, wrapper: { readonly name: string }) => void;
  /** @param signal of a lock that the method at `site` holds with an `atMost` */
  readonly onTimeLimit?: (site: string, signal: AbortSignal) => void;
  /** Whether the run's job has an `atMost`. */
  readonly hasTimeLimit?: boolean;
}

const SHARED = Symbol.for('nestjs-interlock.runs');
const shared = globalThis as { [SHARED]?: AsyncLocalStorage<CallListener | undefined> };
/** The job run around the caller. Global, because this package may be loaded twice. */
export const runStorage = (shared[SHARED] ??= new AsyncLocalStorage<CallListener | undefined>());
