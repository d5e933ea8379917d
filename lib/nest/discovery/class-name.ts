/** Finds a class name that is stable across processes. */

/** Matches anonymous classes and Nest's `mixin()` names, which are random per process. */
const NO_NAME = /^(?:[\da-f]{21})?$/;

/** Whether the class has a name that is the same in every process. */
export function isNamed({ name }: { readonly name: string }): boolean {
  return !NO_NAME.test(name);
}

/** The name of an instance's class, or of its nearest named superclass. */
export function classNameOf(instance: object): string | undefined {
  let type: unknown = instance.constructor;
  while (typeof type === 'function' && !isNamed(type)) type = Object.getPrototypeOf(type);
  return typeof type === 'function' ? type.name : undefined;
}
