import type { CanActivate, ModuleMetadata, Type } from '@nestjs/common';
import { readOptions } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { LockConfigurationError, show } from '../common/errors/errors.js';

/**
 * Console options. `forRootAsync` gets them from a factory. If `write`, `by` or `csrfToken` throws, or hangs for 10 s,
 * the console answers that request with status 500.
 */
export interface ConsoleOptions {
  /**
   * Whether console users may perform admin actions: release locks, depose leaders, and run, pause and cancel
   * jobs. A function decides per request and receives the same request object as a guard. Default false.
   */
  readonly write?: boolean | ((request: never) => boolean | Promise<boolean>);
  /** Display name, such as 'staging'. Default: the lock prefix. */
  readonly title?: string;
  /**
   * Returns the user's name for the log and the job records. Default: the name, email address or id that a
   * guard stored in `request.user`, otherwise the client's network address.
   */
  readonly by?: (request: never) => string | Promise<string>;
  /**
   * Returns a token for the application's CSRF middleware, such as `request.csrfToken()`. The page requests one
   * before each admin action and sends it in `csrfHeader`. Default: no token.
   */
  readonly csrfToken?: (request: never, response: never) => string | Promise<string>;
  /** The request header for the CSRF token. Default 'x-csrf-token'. */
  readonly csrfHeader?: string;
}

/** The console's route and access control, which must be known before the application starts. */
export interface ConsoleExtras extends Pick<ModuleMetadata, 'imports'> {
  /** Route, relative to the application's global prefix. Default 'interlock'. */
  readonly path?: string;
  /**
   * Guards that every console request must pass. Their dependencies are resolved from global modules and
   * `imports`.
   */
  readonly guards?: readonly (Type<CanActivate> | CanActivate)[];
  /**
   * Method decorators for the console's route handler, such as `Public()` or `SkipThrottle()` for global guards.
   * They cannot disable `guards`, which then run twice: without and with their metadata. They must pass both times.
   * Default: none.
   *
   * An interceptor, global or given here, can add headers but cannot change the body. If it awaits something after the
   * handler has returned, the headers that it sets afterwards are ignored.
   */
  readonly decorators?: readonly MethodDecorator[];
  /** Explicitly allows running without guards: anyone who can reach the application can view the console. */
  readonly open?: true;
  /** The `name` of the lock service. Default: the unnamed service. */
  readonly locks?: string;
}

export type RouteOptions = Required<Pick<ConsoleExtras, 'path' | 'guards' | 'decorators'>>;

const OPTIONS = optionNames<ConsoleOptions>({
  write: true,
  title: true,
  by: true,
  csrfToken: true,
  csrfHeader: true,
});
const EXTRAS = optionNames<ConsoleExtras>({
  path: true,
  guards: true,
  decorators: true,
  open: true,
  locks: true,
  imports: true,
});
/** Only literal segments, because routers treat other characters as patterns. */
const PATH = /^\/?[\w.~-]+(?:\/[\w.~-]+)*\/?$/;

export const EXTRA_NAMES: readonly string[] = [...EXTRAS];

/** @throws LockConfigurationError if an option is invalid */
export function checkOptions(options: ConsoleOptions): ConsoleOptions {
  options = readOptions('option of the console', options, OPTIONS);
  const { write = false, title, by, csrfToken, csrfHeader } = options;
  if (typeof write !== 'boolean' && typeof write !== 'function')
    throw new LockConfigurationError(
      `write is ${show(write)}; expected true, false, or a function that decides per request.`,
    );
  if (title !== undefined && typeof title !== 'string')
    throw new LockConfigurationError(`title is ${show(title)}; expected a string such as 'staging'.`);
  if (by !== undefined && typeof by !== 'function')
    throw new LockConfigurationError(
      `by is ${show(by)}; expected a function that returns the user's name for a request.`,
    );
  if (csrfToken !== undefined && typeof csrfToken !== 'function')
    throw new LockConfigurationError(
      'csrfToken is invalid; expected a function that returns the token for a request.',
    );
  if (csrfHeader !== undefined && (typeof csrfHeader !== 'string' || !/^[\w-]+$/.test(csrfHeader)))
    throw new LockConfigurationError(
      `csrfHeader is ${show(csrfHeader)}; expected a header name such as 'x-csrf-token'.`,
    );
  return options;
}

/** @throws LockConfigurationError if an option is invalid, or neither `guards` nor `open` is set */
export function checkExtras(extras: ConsoleExtras): RouteOptions {
  extras = readOptions('option of the console', extras, EXTRAS);
  const { path = 'interlock', guards = [], decorators = [], open } = extras;
  if (typeof path !== 'string' || !PATH.test(path))
    throw new LockConfigurationError(`path is ${show(path)}; expected a route such as 'interlock'.`);
  const isList = Array.isArray(guards) && guards.every((guard) => isGuard(guard));
  if (!isList)
    throw new LockConfigurationError('guards is invalid; expected an array of guards such as [AdminGuard].');
  if (!Array.isArray(decorators) || decorators.some((decorator) => typeof decorator !== 'function'))
    throw new LockConfigurationError(
      'decorators is invalid; expected an array of method decorators such as [Public()].',
    );
  if (open !== undefined && open !== true)
    throw new LockConfigurationError(`open is ${show(open)}; set it to true, or omit it and pass guards.`);
  if (guards.length === 0 && !open)
    throw new LockConfigurationError(
      'The console has no guards, so anyone who can reach the application could view it. Pass { guards: [AdminGuard] }, or { open: true } if that is intended.',
    );
  if (guards.length > 0 && open)
    throw new LockConfigurationError(
      'The console options guards and open are mutually exclusive; remove one of them.',
    );
  return { path, guards, decorators };
}

function isGuard(guard: unknown): boolean {
  if (typeof guard === 'function') return true;
  return typeof (Object(guard) as Partial<CanActivate>).canActivate === 'function';
}
