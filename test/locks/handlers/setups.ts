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
const tracked = { requestScope: true };

export const PLAIN: Setup = { name: 'plain Nest' };

export const SETUPS: readonly Setup[] = [
  { name: 'only the module, with requestScope', module: tracked },
  { name: '@Locked', module: {}, guards: [locked] },
  { name: '@OncePerKey', module: {}, guards: [once], isOnce: true },
  { name: 'LockInterceptor', module: tracked, guards: [lockInterceptor] },
  { name: 'OncePerKeyInterceptor', module: {}, guards: [onceInterceptor], isOnce: true },
  { name: 'only the module', module: {} },
  { name: "@Locked above Nest's decorators", module: tracked, guards: [locked], isAbove: true },
  {
    name: "@OncePerKey above Nest's decorators",
    module: tracked,
    guards: [once],
    isAbove: true,
    isOnce: true,
  },
  {
    name: "@Locked with holdUntil: 'request'",
    module: {},
    guards: [(key) => Locked(key, { holdUntil: 'request' })],
  },
  { name: '@Locked above @OncePerKey', module: tracked, guards: [once, locked], isOnce: true },
  { name: '@OncePerKey above @Locked', module: {}, guards: [locked, once], isOnce: true },
  { name: 'LockInterceptor and @OncePerKey', module: tracked, guards: [once, lockInterceptor], isOnce: true },
  {
    name: 'OncePerKeyInterceptor and @Locked',
    module: tracked,
    guards: [locked, onceInterceptor],
    isOnce: true,
  },
];
