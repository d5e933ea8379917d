/** Inspects the objects of applications and libraries without running their code. */
import { isMap, isModuleNamespaceObject, isProxy, isSet } from 'node:util/types';

const MAX_FIELDS = 100;

export function isObject(value: unknown): value is object {
  return (typeof value === 'object' && value !== null) || typeof value === 'function';
}

export function classOf(value: unknown): object | undefined {
  return isObject(value) ? (Reflect.getPrototypeOf(value) ?? undefined) : undefined;
}

/** Reads an own data property. Getters and proxies are left alone, because they may throw or have effects. */
export function fieldOf(value: unknown, name: string): unknown {
  if (!isObject(value) || isProxy(value)) return undefined;
  return Reflect.getOwnPropertyDescriptor(value, name)?.value;
}

/** The own data properties of an object, and the first value of a Map or Set. Runs none of its code, as `slice` would. */
export function fieldsOf(value: unknown): unknown[] {
  if (!isObject(value) || isProxy(value) || ArrayBuffer.isView(value) || isModuleNamespaceObject(value))
    return [];
  const names = Array.isArray(value)
    ? Array.from({ length: Math.min(value.length, MAX_FIELDS) }, (_, index) => String(index))
    : Object.keys(value).slice(0, MAX_FIELDS);
  const fields = firstValueOf(value);
  for (const name of names) fields.push(Reflect.getOwnPropertyDescriptor(value, name)?.value);
  return fields;
}

/** The values of a collection are alike, and it may be large. */
function firstValueOf(value: object): unknown[] {
  if (isMap(value)) return [Map.prototype.values.call(value).next().value];
  return isSet(value) ? [Set.prototype.values.call(value).next().value] : [];
}

/** Whether a class has all these methods. Names of classes do not survive minifiers, and instances may be proxies. */
export function hasMethods(prototype: object | undefined, ...names: readonly string[]): prototype is object {
  if (!prototype || inheritsFromProxy(prototype)) return false;
  for (const name of names) if (!(name in prototype) || !ownerOf(prototype, name)) return false;
  return true;
}

/** Whether the object or one of its prototypes is a proxy, whose traps may throw. */
export function inheritsFromProxy(object: object): boolean {
  for (let level: object | null = object; level; level = Reflect.getPrototypeOf(level))
    if (isProxy(level)) return true;
  return false;
}

/** The object in the prototype chain that defines a method. */
export function ownerOf(target: object | undefined, name: string): object | undefined {
  for (let owner: object | null = target ?? null; owner; owner = Reflect.getPrototypeOf(owner))
    if (typeof Reflect.getOwnPropertyDescriptor(owner, name)?.value === 'function') return owner;
  return undefined;
}

/** Returns the class that first defines the method, among those that the instance inherits from. */
export function baseClassOf(instance: object, method: string): unknown {
  let found: unknown;
  for (let shape = Reflect.getPrototypeOf(instance); shape; shape = Reflect.getPrototypeOf(shape))
    if (Object.hasOwn(shape, method)) found = shape.constructor;
  return found;
}
