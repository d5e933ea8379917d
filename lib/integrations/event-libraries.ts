/** Intercepts the dispatch of @nestjs/event-emitter and @nestjs/cqrs, which call listeners in the emitter's context. */
import { dispatchAwaitable, dispatchDetached, dispatchTracked } from '../core/context/event-dispatch.js';
import { confine, contextCheckpoint } from '../core/context/scope-storage.js';
import { targetOf } from '../nest/internals/instrumented-providers.js';
import { hasMethods } from '../common/reflection.js';
import { PATCHES } from '../nest/patching/patches.js';

type Dispatch = (this: object, ...args: unknown[]) => unknown;
type Around = (dispatch: () => unknown) => unknown;
interface Observer {
  readonly next: (event: unknown) => void;
}

/** The emitters of applications with a lock service, and whether any of their services is strict. */
const strictness = new WeakMap<object, boolean>();
/** For each emitter that is dispatching, restores the context in which its listeners start. */
const checkpoints = new WeakMap<object, (() => void) | undefined>();

/** Does nothing unless the provider is an `EventEmitter2` or an `EventBus`. */
export function trackEventsOf(prototype: object | undefined, instance: unknown, isStrict: boolean): void {
  if (typeof instance !== 'object' || instance === null) return;
  if (hasMethods(prototype, 'emit', 'emitAsync', 'onAny')) {
    if (!strictness.has(instance)) separateListeners(instance);
    register(instance, isStrict);
    PATCHES.eventEmitter.wrap(prototype, 'emit', intercept(dispatchTracked));
    // An emitter that awaits its listeners does not overlap them, so sharing its lock deserves no warning.
    PATCHES.eventEmitter.wrap(prototype, 'emitAsync', intercept(confine, dispatchAwaitable));
  } else if (hasMethods(prototype, 'publish', 'publishAll', 'registerSagas')) {
    // Handlers and sagas subscribe to this subject, whichever publisher feeds it.
    const subject = (instance as { subject$?: object }).subject$;
    if (!subject || typeof Reflect.get(subject, 'next') !== 'function') return;
    if (!strictness.has(subject))
      PATCHES.eventBus.override<Dispatch>(subject, 'next', (next) =>
        intercept(dispatchTracked)(separateObservers(subject, next)),
      );
    register(subject, isStrict);
  }
}

function register(emitter: object, isStrict: boolean): void {
  strictness.set(emitter, isStrict || strictness.get(emitter) === true);
}

/**
 * Keeps a manual transaction that one listener begins from the next. EventEmitter2 sets `event` before it calls each
 * listener; wrapping the listeners instead would show in `listeners()` and break `off()`.
 */
function separateListeners(emitter: object): void {
  let event: unknown = Reflect.get(emitter, 'event');
  PATCHES.eventEmitter.intercept(emitter, 'event', {
    get: () => event,
    set: (value: unknown) => {
      event = value;
      checkpoints.get(emitter)?.();
    },
  });
}

/** The same for the observers of a Subject. Returns a wrapper of its `next`. */
function separateObservers(subject: object, next: Dispatch): Dispatch {
  return function (...args) {
    for (const observer of (subject as { observers?: Observer[] | null }).observers ?? []) {
      if (Object.hasOwn(observer, 'next')) continue;
      PATCHES.eventBus.override<Observer['next']>(
        observer,
        'next',
        (notify) => (event) => confine(() => notify.call(observer, event)),
      );
    }
    return next.apply(this, args);
  };
}

function intercept(
  withoutStrict: Around,
  withStrict: Around = dispatchDetached,
): (original: Dispatch) => Dispatch {
  return (original) =>
    function (...args) {
      const emitter = targetOf(this);
      const isStrict = strictness.get(emitter);
      if (isStrict === undefined) return original.apply(this, args);
      return (isStrict ? withStrict : withoutStrict)(() => {
        const outer = checkpoints.get(emitter);
        checkpoints.set(emitter, contextCheckpoint());
        try {
          return original.apply(this, args);
        } finally {
          checkpoints.set(emitter, outer);
        }
      });
    };
}
