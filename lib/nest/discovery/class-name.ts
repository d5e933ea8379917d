/** Finds a class name that is stable across processes. */

/** Matches anonymous classes and Nest's `mixin()` names, which are random per process. */
const NO_NAME = /^(?:[\da-f]{21})?$/;

/** Whether the class has a name that is the same in every process. */
export function isNamed({ name }: { readonly name: string }): boolean {
  return !NO_NAME.test(name);
}

/** The name of an instance's class, or of its nearest named superclass. */
export function classNameOf(instance: object): string | undefined {
  for (
    let type: unknown = instance.constructor;
    typeof type === 'function';
    type = Object.getPrototypeOf(type)
  ) {
    if (isNamed(type)) return type.name;
  }
  return undefined;
}
