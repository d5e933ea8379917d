/** Intercepts the dispatch of @nestjs/event-emitter and @nestjs/cqrs, which call listeners in the emitter's context. */
import { dispatchAwaitable, dispatchDetached } from '../core/context/event-dispatch.js';
import { confine, contextCheckpoint } from '../core/context/scope-storage.js';
import { targetOf } from '../nest/internals/instrumented-providers.js';
import { hasMethods } from '../common/reflection.js';
import { PATCHES } from '../nest/patching/patches.js';

type Dispatch = (this: object, ...args: unknown[]) => unknown;
type Around = (dispatch: () => unknown) => unknown;
interface Observer {
  readonly next: (event: unknown) => void;
}

/** The emitters of applications with a lock service. */
const emitters = new WeakSet<object>();
/** For each emitter that is dispatching, restores the context in which its listeners start. */
const checkpoints = new WeakMap<object, (() => void) | undefined>();

/** Does nothing unless the provider is an `EventEmitter2` or an `EventBus`. */
export function trackEventsOf(prototype: object | undefined, instance: unknown): void {
  if (typeof instance !== 'object' || instance === null) return;
  if (hasMethods(prototype, 'emit', 'emitAsync', 'onAny')) {
    if (!emitters.has(instance)) separateListeners(instance);
    emitters.add(instance);
    PATCHES.eventEmitter.wrap(prototype, 'emit', intercept(dispatchDetached));
    PATCHES.eventEmitter.wrap(prototype, 'emitAsync', intercept(dispatchAwaitable));
  } else if (hasMethods(prototype, 'publish', 'publishAll', 'registerSagas')) {
    // Handlers and sagas subscribe to this subject, whichever publisher feeds it.
    const subject = (instance as { subject$?: object }).subject$;
    if (!subject || typeof Reflect.get(subject, 'next') !== 'function') return;
    if (!emitters.has(subject))
      PATCHES.eventBus.override<Dispatch>(subject, 'next', (next) =>
        intercept(dispatchDetached)(separateObservers(subject, next)),
      );
    emitters.add(subject);
  }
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

function intercept(around: Around): (original: Dispatch) => Dispatch {
  return (original) =>
    function (...args) {
      const emitter = targetOf(this);
      if (!emitters.has(emitter)) return original.apply(this, args);
      return around(() => {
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
