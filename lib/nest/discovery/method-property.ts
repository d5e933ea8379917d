import { classOf, isObject } from '../../common/reflection.js';

const properties = new WeakMap<object, string>();

/**
 * Returns the property under which an instance or prototype has a method. Another decorator's wrapper can have any name,
 * so the name serves only for a function that the host does not have, such as a mock.
 */
export function propertyOf(host: object | undefined, method: { readonly name: string } | undefined): string {
  if (!isObject(method)) return '';
  let property = properties.get(method);
  if (property === undefined) properties.set(method, (property = findProperty(host, method) ?? method.name));
  return property;
}

/** Reads descriptors, so that no getter runs. */
function findProperty(host: object | undefined, method: object): string | undefined {
  if (!host) return undefined;
  const isMethod = (name: string): boolean => Reflect.getOwnPropertyDescriptor(host, name)?.value === method;
  return findProperty(classOf(host), method) ?? Object.getOwnPropertyNames(host).find(isMethod);
}
