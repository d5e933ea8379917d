/** Prevents route decorators from disabling the console's guards. */
import type { CanActivate, Type } from '@nestjs/common';

export type Guard = Type<CanActivate> | CanActivate;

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
export function mandatoryGuards(guards: readonly Guard[]): readonly Guard[] {
  return [hideMetadata, ...guards, restoreMetadata, ...guards];
}
