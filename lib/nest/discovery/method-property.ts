import { isProxy } from 'node:util/types';
import { classOf, isObject } from '../../common/reflection.js';

const properties = new WeakMap<object, string>();

/**
 * Returns the property under which an instance or prototype has a method. Another decorator's wrapper can have any name,
 * so the name serves only for a function that the host does not have, such as a mock.
 */
export function propertyOf(host: object | undefined, method: { readonly name: string } | undefined): string {
  if (!isObject(method)) return '';
  let property = properties.get(method);
  if (property === undefined)
    properties.set(method, (property = findProperty(host, host, method) ?? method.name));
  return property;
}

/** Reads descriptors, so that no getter runs. The proxy of Nest's `instrument` option hands out a wrapper of each method. */
function findProperty(
  host: object | undefined,
  level: object | undefined,
  method: object,
): string | undefined {
  if (!host || !level) return undefined;
  const isMethod = (name: string): boolean => {
    const value: unknown = Reflect.getOwnPropertyDescriptor(level, name)?.value;
    return (
      value === method || (typeof value === 'function' && isProxy(host) && Reflect.get(host, name) === method)
    );
  };
  return findProperty(host, classOf(level), method) ?? Object.getOwnPropertyNames(level).find(isMethod);
}
