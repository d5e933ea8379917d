/** Looks behind the proxies with which applications wrap a client. Their traps may throw, as outside a request. */
import { fieldOf, isObject } from '../../common/reflection.js';
import type { Candidate } from './transaction-library.js';

/** The fields by which the adapters recognize a client. */
const CLIENT_FIELDS = [
  'session',
  'resultKind',
  'context',
  'driver',
  'em',
  'base',
  'mongo',
  'models',
  '_originalClient',
];

/** Copies the class and fields of the proxy's target. Reads no property, so a `get` trap does not run. */
export function copyOfTarget(proxy: object): Candidate | undefined {
  try {
    if (Array.isArray(proxy)) return undefined;
    const prototype = Reflect.getPrototypeOf(proxy);
    const instance: unknown = Object.create(prototype, Object.getOwnPropertyDescriptors(proxy));
    return { prototype: prototype ?? undefined, instance, proxy };
  } catch {
    return undefined;
  }
}

/** Finds the client to which the `get` trap forwards. Call only for a proxy that the application says is a client. */
export function forwardedClient(proxy: object): Candidate | undefined {
  try {
    // A trap that binds methods to the client reveals the client itself.
    const self: unknown = proxy.valueOf();
    if (isObject(self) && self !== proxy)
      return { prototype: Reflect.getPrototypeOf(self) ?? undefined, instance: self };
    const prototype = fieldOf(proxy.constructor, 'prototype') as object | undefined;
    const fields = CLIENT_FIELDS.map((name): [string, unknown] => [name, Reflect.get(proxy, name)]);
    return { prototype, instance: Object.fromEntries(fields), proxy };
  } catch {
    return undefined;
  }
}
