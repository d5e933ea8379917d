/**
 * From 12.8 on, `@nestjs/websockets` calls a handler that has no interceptor directly, and so bypasses `HandlerHook`.
 * The module does not add one itself, because Nest would then start the handler only if its adapter subscribes.
 */
import nodeModule from 'node:module';
import type { ApplicationConfig } from '@nestjs/core';
import { Observable } from 'rxjs';
import { guardsOf } from '../discovery/guard-record.js';
import { methodLabel } from '../discovery/method-label.js';
import type { NestProviders } from '../discovery/nest-providers.js';
import { interceptorsOf, isGateway } from './enhancer-metadata.js';
import { isGatewayHandler } from './handler-metadata.js';

const REMEDY =
  'Add @UseInterceptors({ intercept: (_, next) => next.handle() }) to it. As behind any interceptor, Nest then skips the handler if its client leaves during an asynchronous guard, or if a custom adapter does not subscribe to its result.';

/** One warning for each such handler whose own decorators need the hook. */
export function* unobservedGatewayWarnings(
  providers: NestProviders,
  config: ApplicationConfig,
): Iterable<string> {
  // Without an adapter, no gateway is served, as in a standalone application.
  if (!config.getIoAdapter() || hasGlobalInterceptor(config)) return;
  const version = websocketsVersion();
  if (version === undefined || version.localeCompare('12.8', 'en', { numeric: true }) < 0) return;
  for (const prototype of new Set(providers.decorated().flatMap((provider) => provider.prototype ?? [])))
    for (const property of new Set(guardsOf(prototype).map((guard) => guard.property))) {
      const effects = isBareHandler(prototype, property) ? effectsOn(prototype, property) : [];
      if (effects.length > 0)
        yield `Could not observe ${methodLabel(prototype, property)}, because @nestjs/websockets ${version} hides the messages of a handler that has no interceptor. ${effects.join(' ')} ${REMEDY}`;
    }
}

function hasGlobalInterceptor(config: ApplicationConfig): boolean {
  return config.getGlobalInterceptors().length + config.getGlobalRequestInterceptors().length > 0;
}

/** Whether the method handles the messages of a gateway, and neither it nor its class has an interceptor. */
function isBareHandler(prototype: object, property: string | symbol): boolean {
  const [type, method] = [prototype.constructor, Reflect.get(prototype, property) as object];
  return isGateway(type) && isGatewayHandler(method) && [type, method].flatMap(interceptorsOf).length === 0;
}

/** Describes what the handler's decorators lose without the hook. */
function effectsOn(prototype: object, property: string | symbol): string[] {
  const guards = guardsOf(prototype).filter((guard) => guard.property === property && guard.lock);
  const effects: string[] = [];
  if (guards.some(({ lock }) => lock?.holdUntil === 'request'))
    effects.push("Its holdUntil: 'request' fails.");
  if (guards.some(({ kind }) => kind === 'once-per-key'))
    effects.push('If it returns an Error instead of throwing it, @OncePerKey records it as done.');
  if (guards.length > 0 && Reflect.getMetadata('design:returntype', prototype, property) === Observable)
    effects.push('If its client leaves, its key is freed at once, although remote work may continue.');
  return effects;
}

/** No object in the application shows the change, and the version of `@nestjs/core` can differ. */
function websocketsVersion(): string | undefined {
  const { createRequire } = nodeModule;
  try {
    // Only Nest declares the package as a peer, so a strict package manager resolves it only from there.
    const requireAsNest = createRequire(createRequire(import.meta.url).resolve('@nestjs/core'));
    return (requireAsNest('@nestjs/websockets/package.json') as { version: string }).version;
  } catch {
    // A bundle may have no package.json.
    return undefined;
  }
}
