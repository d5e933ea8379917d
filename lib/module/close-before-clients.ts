/** Closes the locks just before the application closes the client or pool that it has supplied to them. */
import type { ModulesContainer } from '@nestjs/core';
import { asError } from '../common/errors.js';
import { fieldOf, fieldsOf } from '../common/reflection.js';
import type { Activity } from '../core/lease/running-work.js';
import { LockService } from '../locks/lock.service.js';
import { runtimeOf } from '../locks/runtime-of.js';
import { RUNTIME } from '../locks/service-runtime.js';
import { isInstrumented, unwrapProvider } from '../nest/internals/instrumented-providers.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { suppliedClientsOf } from '../spi/supplied-clients.js';

/** The methods that close a client, across all supported drivers. */
const CLOSE_METHODS = ['close', 'destroy', 'disconnect', 'end', 'quit', 'QUIT'];

/**
 * Makes each supplied client close its lock services before itself. Shutdown hooks and queue workers thus have locks
 * for as long as they have the client. Returns functions that restore the clients, which may outlive the application.
 */
export function closeLocksBeforeClients(modules: ModulesContainer): (() => Promise<void>)[] {
  const wrappers = [...modules.values()].flatMap(({ providers }) => [...providers.values()]);
  const providers = wrappers.map(({ instance }): unknown => instance);
  const services = [...new Set(providers.filter(isRealService))];
  const byClient = servicesByClient(services, providers, isInstrumented(modules));
  // With separate connections, the wait for one service would make the work of another fail or outlast its timeout.
  if ([...byClient.values()].some((users) => services.some((service) => !users.includes(service)))) return [];
  let pause: Promise<boolean> | undefined;
  // A consumer may go on until the client has closed. If its locks were refused during a wait, it would lose one message
  // after another. The application therefore waits once, and only before any service closes.
  const stopWhenIdle = async (): Promise<void> => {
    if (services.some((service) => service.isFinishing()))
      return stop(services.filter((service) => service.isFinishing()));
    pause ??= awaitCommonPause(services).catch(() => false);
    // Without a pause, the services stay open, and their own hooks wait for the last messages.
    if (await pause) await stop(services);
  };
  return [...byClient.keys()].map((client) =>
    precedeClose(client, () => {
      const stopped = stopWhenIdle();
      for (const service of services) service.clientCloses.push(stopped);
      return stopped;
    }),
  );
}

async function stop(services: readonly LockService[]): Promise<void> {
  await Promise.allSettled(services.map((service) => service.finishWorkNow()));
  await Promise.allSettled(services.map((service) => service.stop()));
}

/** Returns false if there is none within `shutdownTimeout`. */
async function awaitCommonPause(services: readonly LockService[]): Promise<boolean> {
  let activities: Activity[];
  do {
    const checks = await Promise.all(services.map(async (service) => service.awaitIdle()));
    activities = checks.map((check) => check());
    if (activities.every((activity) => activity === 'idle')) return true;
  } while (!activities.includes('overdue'));
  nestLogSink('LockService').warn(
    'The supplied client closes before the locks, because locked work did not pause within shutdownTimeout. Held locks remain until their TTL expires. Stop consumers and timers in onModuleDestroy.',
  );
  return false;
}

/** A test double may inherit from `LockService` without having a runtime. */
function isRealService(provider: unknown): provider is LockService {
  return provider instanceof LockService && RUNTIME in provider;
}

function servicesByClient(
  all: Iterable<LockService>,
  providers: readonly unknown[],
  areProxies: boolean,
): Map<object, LockService[]> {
  // Unwrapping calls a method, which any other proxy may take for a request.
  const unwrap = areProxies ? unwrapProvider : (provider: unknown) => provider;
  const services = new Map<object, LockService[]>();
  for (const service of all)
    for (const client of suppliedClientsOf(runtimeOf(service).context.traits))
      for (const closable of [client, ...dataSourcesOf(unwrap(client), providers.map(unwrap))])
        services.set(closable, [...(services.get(closable) ?? []), service]);
  return services;
}

/** TypeORM takes its connections from running transactions before it ends a `pg` pool, so its `destroy` must wait too. */
function dataSourcesOf(pool: unknown, providers: readonly unknown[]): Set<object> {
  const candidates = providers.flatMap((provider) => [provider, ...fieldsOf(provider)]);
  return new Set(
    candidates.filter((one): one is object => fieldOf(fieldOf(one, 'driver'), 'master') === pool),
  );
}

/** Delays the client's close methods until `step` has run once. Returns a function that undoes the change. */
function precedeClose(client: object, step: () => Promise<void>): () => Promise<void> {
  let running: Promise<void> | undefined;
  let hasEnded = false;
  const delay = (close: () => unknown): Promise<unknown> => {
    const isRepeat = running !== undefined;
    running ??= step().then(() => void (hasEnded = true));
    const closed = running.then(close);
    // Nothing awaits a synchronous method, and a second caller could not see that the client was already closing.
    const settled = closed.catch((error: unknown) => {
      if (!isRepeat)
        nestLogSink('LockService').warn(`The supplied client failed to close: ${asError(error).message}`);
    });
    return isRepeat ? settled : closed;
  };
  const restorers = CLOSE_METHODS.map((name) =>
    interceptMethod(client, name, (close, args) => {
      // ioredis reconnects through `disconnect(true)`.
      const isReconnect = name === 'disconnect' && args[0] === true;
      return hasEnded || isReconnect ? close() : delay(close);
    }),
  );
  return async () => {
    await running;
    hasEnded = true;
    for (const restore of restorers) restore?.();
  };
}

/** Returns a function that restores the method, if there is one. A frozen object is left as it is. */
function interceptMethod(
  owner: object,
  name: string,
  intercept: (call: () => unknown, args: readonly unknown[]) => unknown,
): (() => void) | undefined {
  const method: unknown = Reflect.get(owner, name);
  if (typeof method !== 'function') return undefined;
  const ownProperty = Reflect.getOwnPropertyDescriptor(owner, name);
  function value(this: unknown, ...args: unknown[]): unknown {
    return intercept(() => Reflect.apply(method as () => unknown, this, args), args);
  }
  Reflect.defineProperty(owner, name, { value, configurable: true, writable: true });
  return () => {
    if (ownProperty) Reflect.defineProperty(owner, name, ownProperty);
    else Reflect.deleteProperty(owner, name);
  };
}
