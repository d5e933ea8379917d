/**
 * Runs the jobs and listeners that other libraries call as handlers. Their loops start one after another from the same
 * async context, into which a manual transaction would otherwise leak.
 */
import { isMap, isProxy, isSet } from 'node:util/types';
import { runAsHandler } from '../core/boundaries/handler-scope.js';
import { runUnawaited } from '../core/context/event-dispatch.js';
import { annotatedMethodsOf } from '../nest/discovery/annotated-methods.js';
import { hasWorkerMark } from '../nest/internals/worker-handlers.js';
import { workerJobStorage } from '../nest/methods/ending-process.js';
import { asTick } from '../nest/methods/handler-ticks.js';
import { wrapTransparently, type Method } from '../nest/methods/method-wrapper.js';
import { classOf, fieldsOf, hasMethods } from '../common/reflection.js';
import { PATCHES } from '../nest/patching/patches.js';

/** The metadata of the handler classes of @nestjs/cqrs, and their method. Sagas run commands. */
const CLASS_MARKS = [
  ['__eventsHandler__', 'handle'],
  ['__commandHandler__', 'execute'],
] as const;

type ListenerOptions = Partial<Record<'async' | 'nextTick' | 'promisify', boolean>>;

const inspected = new WeakSet<object>();
/** The providers with listeners, except those with request scope. */
const singletons = new WeakSet<object>();

/** Call before `onModuleInit`, in which the libraries bind their handlers. */
export function trackHandlersOf(prototype: object | undefined): void {
  if (!prototype || inspected.has(prototype) || isProxy(prototype)) return;
  inspected.add(prototype);
  const type: unknown = Reflect.getOwnPropertyDescriptor(prototype, 'constructor')?.value;
  if (typeof type !== 'function' || type === Object) return;

  for (const [mark, name] of CLASS_MARKS)
    if (Reflect.hasMetadata(mark, type)) PATCHES.cqrsHandlers.wrap(prototype, name, asHandler);
  for (const name of markedMethodsOf(prototype)) PATCHES.workerMethods.wrap(prototype, name, asWorkerJob);

  if (hasMethods(prototype, 'loadEventListeners', 'subscribeToEventIfListener')) trackListeners(prototype);
  else if (hasMethods(prototype, 'explore', 'lookupSchedulers'))
    // @nestjs/schedule calls this once for each job, and gives the result to a timer
    PATCHES.scheduledMethods.wrapRequired<
      (this: object, method: Method, instance: object, ...rest: unknown[]) => Method
    >(
      prototype,
      'wrapFunctionInTryCatchBlocks',
      (original) =>
        function (method, instance, ...rest) {
          return asHandler(original.call(this, asTick(method, instance), instance, ...rest));
        },
    );
  else if (hasMethods(prototype, 'registerWorkers', 'handleProcessor')) {
    // the explorer of @nestjs/bullmq, whose class of workers a test may have replaced
    const worker = (type as { _workerClass?: { prototype?: object } })._workerClass?.prototype;
    if (hasMethods(worker, 'processJob')) PATCHES.bullMq.wrapRequired(worker, 'callProcessJob', asWorkerJob);
  }
}

/** Finds the BullMQ workers that a provider has created itself. Call after `onModuleInit`. */
export function trackWorkersIn(instance: unknown): void {
  const fields = fieldsOf(instance);
  const collections = fields.filter(
    (one) => !isProxy(one) && (Array.isArray(one) || isMap(one) || isSet(one)),
  );
  for (const value of [instance, ...fields, ...collections.flatMap(fieldsOf)])
    if (!isProxy(value)) trackBullMqWorker(classOf(value));
}

/** Patches the loader of @nestjs/event-emitter, which calls the second method for each event and listener. */
function trackListeners(loader: object): void {
  PATCHES.eventListeners.wrap(loader, 'subscribeToEventIfListener', (subscribe: Method) =>
    wrapTransparently(subscribe, (self, args) => {
      const [instance, , isRequestScoped] = args as [object, unknown, boolean];
      if (!isRequestScoped) singletons.add(instance);
      return Reflect.apply(subscribe, self, args);
    }),
  );
  PATCHES.eventListeners.wrapRequired(loader, 'wrapFunctionInTryCatchBlocks', (call: Method) =>
    wrapTransparently(call, (self, args) => {
      const [instance, , , options] = args as [object, unknown, unknown, ListenerOptions | undefined];
      const run = (): unknown => runAsHandler(() => Reflect.apply(call, self, args));
      // EventEmitter2 discards the result of a deferred listener, unless it has `promisify`. That is the default for an
      // async function, which Nest registers only for request scope.
      const isDiscarded =
        (options?.async || options?.nextTick) && !(options.promisify ?? !singletons.has(instance));
      return isDiscarded ? runUnawaited(run) : run();
    }),
  );
}

function trackBullMqWorker(prototype: object | undefined): void {
  if (hasMethods(prototype, 'callProcessJob', 'processJob'))
    PATCHES.bullMq.wrap(prototype, 'callProcessJob', asWorkerJob);
}

function markedMethodsOf(prototype: object): string[] {
  return annotatedMethodsOf(prototype)
    .filter(([, method]) => hasWorkerMark(method))
    .map(([name]) => name);
}

function asWorkerJob(method: Method): Method {
  return wrapTransparently(method, (self, args) =>
    workerJobStorage.run(true, () => runAsHandler(() => Reflect.apply(method, self, args))),
  );
}

function asHandler(method: Method): Method {
  return wrapTransparently(method, (self, args) => runAsHandler(() => Reflect.apply(method, self, args)));
}
