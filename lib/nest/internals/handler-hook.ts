/** Opens a request scope around every handler by patching Nest's private InterceptorsConsumer. */
import { Logger, type NestInterceptor } from '@nestjs/common';
import type { ExternalContextCreator } from '@nestjs/core';
import { trackHandler } from '../requests/handler-tracking.js';
import type { NestProviders } from '../discovery/nest-providers.js';
import { ScopedRequest } from '../requests/scoped-request.js';

const HOSTS = Symbol.for('nestjs-interlock.handler-hosts');

/** By application, class prototype or instance: whether its handlers get a request scope. */
type Hosts = WeakMap<object, boolean>;

/** Nest's InterceptorsConsumer, through which every transport runs the interceptors, pipes and handler of a request. */
interface Consumer {
  [HOSTS]?: Hosts;
  intercept: (
    this: Consumer,
    interceptors: readonly NestInterceptor[] | undefined,
    args: unknown[],
    instance: object,
    method: unknown,
    next: () => Promise<unknown>,
    ...rest: unknown[]
  ) => Promise<unknown>;
}

/**
 * Observes the requests of an application by wrapping Nest's InterceptorsConsumer, once per process.
 *
 * A global interceptor cannot do this. It misses the microservices of a hybrid application, and it turns every result
 * into a cold Observable: event handlers are no longer awaited, a custom transport that does not subscribe never runs
 * them, and an error of an async `@Sse` handler loses its status.
 */
export class HandlerHook {
  private readonly hosts: Hosts | undefined;

  constructor(
    creator: ExternalContextCreator,
    private readonly providers: NestProviders,
    opensScopes: boolean,
  ) {
    this.hosts = install(creator);
    // with several lock modules in an application, one that wants request scopes is enough
    this.hosts?.set(providers.modules, opensScopes || this.hosts.get(providers.modules) === true);
    // the microservices of a hybrid application can listen before onModuleInit
    this.register();
  }

  /** Registers the instances that did not exist at construction. */
  onModuleInit(): void {
    this.register();
  }

  private register(): void {
    const opensScopes = this.hosts?.get(this.providers.modules) === true;
    for (const { prototype, instance } of this.providers)
      for (const host of [prototype, instance])
        if (typeof host === 'object' && host !== null) this.hosts?.set(host, opensScopes);
  }
}

function install(creator: ExternalContextCreator): Hosts | undefined {
  const consumer = Object.getPrototypeOf(Reflect.get(creator, 'interceptorsConsumer') ?? {}) as Consumer;
  if (consumer[HOSTS]) return consumer[HOSTS];
  const { intercept } = consumer;
  if (typeof intercept !== 'function') {
    new Logger('LockService').warn(
      "Could not observe request handlers on this version of Nest: holdUntil: 'request' needs locks.scope(), and a timeout interceptor must come before LockInterceptor. Upgrade nestjs-interlock.",
    );
    return undefined;
  }
  const hosts: Hosts = new WeakMap();
  consumer[HOSTS] = hosts;
  consumer.intercept = function (interceptors, args, instance, method, next, ...rest) {
    const run = (chain: typeof interceptors, handler: typeof next): Promise<unknown> =>
      intercept.call(this, chain, args, instance, method, handler, ...rest);
    const opensScope = hosts.get(instance) ?? hosts.get(Object.getPrototypeOf(instance ?? {}) as object);
    if (opensScope === undefined) return run(interceptors, next);
    const handler = interceptors?.length ? () => trackHandler(method, next) : next;
    return opensScope ? new ScopedRequest(interceptors ?? []).run(handler, run) : run(interceptors, handler);
  };
  return hosts;
}
