import {
  All,
  applyDecorators,
  Controller,
  Inject,
  Param,
  Req,
  Res,
  SetMetadata,
  UseGuards,
  VERSION_NEUTRAL,
  type CanActivate,
  type Type,
} from '@nestjs/common';
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { PlatformRequest, ConsoleHost } from './console-host.js';
import type { RouteOptions } from '../console-options.js';
import type { PlatformResponse } from './platform-response.js';
import { handlerPaths, wildcardOf, type RouteParams } from './route-syntax.js';

/**
 * Creates the controller of one console. A single handler serves all routes, so that none can miss the guards.
 *
 * @param host the token of its {@link ConsoleHost}
 */
export function consoleController({ path, guards, decorators }: RouteOptions, host: symbol): Type {
  @Controller({ path, version: VERSION_NEUTRAL })
  @UseGuards(...(decorators.length > 0 ? mandatoryGuards(guards) : guards))
  // @ApiExcludeController(), without a dependency on @nestjs/swagger
  @SetMetadata('swagger/apiExcludeController', [true])
  class ConsoleController {
    constructor(@Inject(host) private readonly console: ConsoleHost) {}

    @All(handlerPaths('express'))
    @applyDecorators(...decorators.map(checked))
    async answer(
      @Req() request: PlatformRequest,
      @Res() response: PlatformResponse,
      @Param() params: RouteParams,
    ): Promise<void> {
      await this.console.handle(request, response, wildcardOf(params));
    }
  }
  return ConsoleController;
}

/** Fastify has another wildcard syntax. Call before the routes are registered. */
export function adaptRoutes(platform: string, controller: Type): void {
  const { prototype } = controller as { readonly prototype: object };
  const method = Object.getOwnPropertyDescriptor(prototype, 'answer');
  if (method) All(handlerPaths(platform))(prototype, 'answer', method);
}

/** Rejects a decorator factory that was not called, which would silently do nothing. */
function checked(decorator: MethodDecorator): MethodDecorator {
  return (target, key, descriptor) => {
    const result: unknown = decorator(target, key, descriptor);
    if (typeof result === 'function')
      throw new LockConfigurationError('decorators contains a decorator factory; pass Public(), not Public.');
    Object.assign(descriptor, result);
  };
}

function undecoratedHandler(): void {}

const hideMetadata: CanActivate = {
  canActivate: (context) => Reflect.set(context, 'getHandler', () => undecoratedHandler),
};

/** Nest passes one context to all guards of a request. If that ever changes, this denies access. */
const restoreMetadata: CanActivate = {
  canActivate: (context) =>
    context.getHandler() === undecoratedHandler && Reflect.deleteProperty(context, 'getHandler'),
};

/**
 * Runs the guards without the handler's metadata, and then with it. A decorator can therefore add a requirement,
 * like `@Roles()`, but not remove one, like a `@Public()` that was meant for a global guard.
 */
function mandatoryGuards(guards: RouteOptions['guards']): RouteOptions['guards'] {
  return [hideMetadata, ...guards, restoreMetadata, ...guards];
}
