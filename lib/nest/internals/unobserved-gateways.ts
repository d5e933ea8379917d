/**
 * From 12.8 on, `@nestjs/websockets` calls a handler that has no interceptor directly, and so bypasses `HandlerHook`.
 * The module does not add one itself: the result would become a cold Observable, and behind a custom adapter that does
 * not subscribe, the handler would never run.
 */
import nodeModule from 'node:module';
import { MetadataScanner, type ApplicationConfig } from '@nestjs/core';
import type { NestProviders } from '../discovery/nest-providers.js';
import { prototypesReaching } from '../requests/boundary-demand.js';
import { interceptorsOf, isGateway } from './enhancer-metadata.js';
import { isGatewayHandler } from './handler-metadata.js';

/** One warning for each gateway that can reach a lock, and has such a handler. */
export function* unobservedGatewayWarnings(
  providers: NestProviders,
  config: ApplicationConfig,
): Iterable<string> {
  // Without an adapter, no gateway is served, as in a standalone application.
  if (!config.getIoAdapter() || hasGlobalInterceptor(config)) return;
  const version = websocketsVersion();
  if (version === undefined || version.localeCompare('12.8', 'en', { numeric: true }) < 0) return;
  for (const prototype of prototypesReaching('any-lock', providers.modules)) {
    if (!prototype?.constructor || !isGateway(prototype.constructor)) continue;
    const { name } = prototype.constructor;
    const handlers = handlersWithoutInterceptor(prototype).map((method) => `${name}.${method}`);
    if (handlers.length > 0)
      yield `Could not observe ${handlers.join(', ')}, because @nestjs/websockets ${version} hides the messages of a handler that has no interceptor. There, holdUntil: 'request' fails, and a guarded Observable is released as soon as its client leaves, although its work may continue. Add @UseInterceptors({ intercept: (_, next) => next.handle() }) to ${name}.`;
  }
}

function hasGlobalInterceptor(config: ApplicationConfig): boolean {
  return config.getGlobalInterceptors().length + config.getGlobalRequestInterceptors().length > 0;
}

function handlersWithoutInterceptor(prototype: object): string[] {
  if (interceptorsOf(prototype.constructor).length > 0) return [];
  return new MetadataScanner().getAllMethodNames(prototype).filter((name) => {
    const method = Reflect.get(prototype, name) as object;
    return isGatewayHandler(method) && interceptorsOf(method).length === 0;
  });
}

/** No object in the application shows the change, and the version of `@nestjs/core` can differ. */
function websocketsVersion(): string | undefined {
  const { createRequire } = nodeModule;
  try {
    // Only Nest declares the package as a peer, so a strict package manager resolves it only from there.
    const requireAsNest = createRequire(createRequire(import.meta.url).resolve('@nestjs/core'));
    return (requireAsNest('@nestjs/websockets/package.json') as { version: string }).version;
  } catch {
    // A bundle has no package.json.
    return undefined;
  }
}
