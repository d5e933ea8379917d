/** The ways in which an application uses the package. */
import { UseInterceptors } from '@nestjs/common';
import {
  Locked,
  LockInterceptor,
  OncePerKey,
  OncePerKeyInterceptor,
  type LockModuleOptions,
} from 'nestjs-interlock';

export interface Setup {
  readonly name: string;
  /** Undefined for plain Nest. */
  readonly module?: LockModuleOptions;
  /** Innermost first. */
  readonly guards?: readonly ((key: string) => MethodDecorator)[];
  /** Whether the guards are written above Nest's own decorators. */
  readonly isAbove?: boolean;
  readonly isOnce?: boolean;
}

const ONCE = { within: '1h', onDuplicate: 'throw' } as const;
const locked = (key: string) => Locked(key);
const once = (key: string) => OncePerKey(key, ONCE);
const lockInterceptor = (key: string) => UseInterceptors(LockInterceptor.on(key));
const onceInterceptor = (key: string) => UseInterceptors(OncePerKeyInterceptor.on(key, ONCE));
const strict = { strict: true };

export const PLAIN: Setup = { name: 'plain Nest' };

export const SETUPS: readonly Setup[] = [
  { name: 'only the module', module: {} },
  { name: '@Locked', module: strict, guards: [locked] },
  { name: '@OncePerKey', module: strict, guards: [once], isOnce: true },
  { name: 'LockInterceptor', module: {}, guards: [lockInterceptor] },
  { name: 'OncePerKeyInterceptor', module: strict, guards: [onceInterceptor], isOnce: true },
  { name: 'only the module, with strict', module: strict },
  { name: "@Locked above Nest's decorators", module: {}, guards: [locked], isAbove: true },
  { name: "@OncePerKey above Nest's decorators", module: {}, guards: [once], isAbove: true, isOnce: true },
  {
    name: "@Locked with holdUntil: 'request'",
    module: strict,
    guards: [(key) => Locked(key, { holdUntil: 'request' })],
  },
  { name: '@Locked above @OncePerKey', module: {}, guards: [once, locked], isOnce: true },
  { name: '@OncePerKey above @Locked', module: strict, guards: [locked, once], isOnce: true },
  { name: 'LockInterceptor and @OncePerKey', module: {}, guards: [once, lockInterceptor], isOnce: true },
  { name: 'OncePerKeyInterceptor and @Locked', module: {}, guards: [locked, onceInterceptor], isOnce: true },
];
