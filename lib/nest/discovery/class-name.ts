/** Of classes without one, and of those that `mixin()` of Nest makes: it gives them another one in each process. */
const NO_NAME = /^(?:[\da-f]{21})?$/;

/** Whether all processes know a class by its own name. */
export function isNamed({ name }: { readonly name: string }): boolean {
  return !NO_NAME.test(name);
}

/** The name of an instance's class, or of the nearest one above it that has any. */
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
