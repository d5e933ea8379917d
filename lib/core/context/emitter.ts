/** Describes the code that has emitted the event whose listener is running. */
import type { AsyncSlot } from '../../common/async/async-storage.js';
import type { RequestScope } from '../boundaries/request-scope.js';
import type { AwaitedResult } from './awaited-result.js';
import type { Scope } from './context.js';
import { emitterStorage } from './scope-storage.js';

/** The async context of an `emit`, from which its listeners are detached. Shared between loaded copies of the package. */
export interface Emitter {
  /** The locked calls and the request scopes around it, innermost first. */
  readonly scopes: readonly Scope[];
  readonly requests: readonly RequestScope[];
  /** Its transactions; see `contextOf`. */
  readonly context: object | undefined;
  /** Set while the Promise of an `emitAsync` is unsettled. */
  result: AwaitedResult | undefined;
}

const storage = emitterStorage as AsyncSlot<readonly Emitter[] | undefined>;
const NONE: readonly Emitter[] = [];

/** The emitter of the running listener. If that was a listener too, its own emitters follow. */
export function currentEmitters(): readonly Emitter[] {
  return storage.getStore() ?? NONE;
}

export function runAsListener<T>(emitters: readonly Emitter[], dispatch: () => T): T {
  return storage.run(emitters, dispatch);
}

/** The first emitters, as far as each awaits its listeners. The running listener is a nested call of all of them. */
export function awaitingEmitters(emitters = currentEmitters()): readonly Emitter[] {
  const end = emitters.findIndex(({ result }) => !result?.isAwaited);
  return end < 0 ? emitters : emitters.slice(0, end);
}

/** The locked calls of those emitters, innermost first. */
export function scopesOfAwaiting(emitters = currentEmitters()): Scope[] {
  return awaitingEmitters(emitters).flatMap(({ scopes }) => scopes);
}
