/** Records the classes that `LockInterceptor.on` creates, in a form that all loaded copies of this package can read. */
import type { GuardOptions } from '../../core/input/options.js';

const OPTIONS = Symbol.for('nestjs-interlock.interceptor-options');
const IS_USED = Symbol.for('nestjs-interlock.has-interceptors');

export function recordLockInterceptor(prototype: object, options: GuardOptions): void {
  Reflect.defineMetadata(OPTIONS, options, prototype);
  Reflect.set(globalThis, IS_USED, true);
}

/** The lock options of a lock interceptor, given its class, prototype or instance; undefined for any other value. */
export function lockInterceptorOptions(interceptor: unknown): GuardOptions | undefined {
  const target = Object(typeof interceptor === 'function' ? interceptor.prototype : interceptor) as object;
  return Reflect.getMetadata(OPTIONS, target) as GuardOptions | undefined;
}

/** Whether this process has declared one. Discovery would miss an instance that the application creates itself. */
export function hasLockInterceptors(): boolean {
  return IS_USED in globalThis;
}
