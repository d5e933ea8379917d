/** Finds the methods on which a decorator has put metadata. Most methods have none, and need no further inspection. */
import { classOf } from '../../common/reflection.js';

export type AnnotatedMethod = readonly [name: string, method: object];

/** By prototype. A class has all its decorators before Nest instantiates it. */
const known = new WeakMap<object, readonly AnnotatedMethod[]>();

/** Includes inherited methods, even if they are overridden. Runs no getter. */
export function annotatedMethodsOf(prototype: object): readonly AnnotatedMethod[] {
  let methods = known.get(prototype);
  if (!methods) known.set(prototype, (methods = findMethods(prototype)));
  return methods;
}

function findMethods(prototype: object): AnnotatedMethod[] {
  const methods: AnnotatedMethod[] = [];
  for (const name of Object.getOwnPropertyNames(prototype)) {
    const method: unknown =
      name !== 'constructor' && Reflect.getOwnPropertyDescriptor(prototype, name)?.value;
    if (typeof method === 'function' && isAnnotated(method)) methods.push([name, method]);
  }
  const parent = classOf(prototype);
  return parent && parent !== Object.prototype ? [...methods, ...annotatedMethodsOf(parent)] : methods;
}

/** A wrapper may inherit the metadata of the function that it wraps. */
function isAnnotated(method: object): boolean {
  if (Reflect.getOwnMetadataKeys(method).length > 0) return true;
  const parent = classOf(method);
  return typeof parent === 'function' && parent !== Function.prototype && isAnnotated(parent);
}
