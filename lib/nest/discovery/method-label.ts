/** Labels a decorated method (a `site`) for messages: `Seats.sell`, `Seats.static sell`, `Seats[Symbol(sell)]`. */
export function methodLabel(target: object, property: string | symbol | undefined): string {
  const isStatic = typeof target === 'function';
  const { name } = (isStatic ? target : target.constructor) as { readonly name?: string };
  const owner = name === undefined || name === '' ? '(anonymous class)' : name;
  // a decorator on a class receives no property
  if (property === undefined) return `the class ${owner}`;
  if (typeof property === 'symbol') return `${owner}[${String(property)}]`;
  return `${owner}.${isStatic ? 'static ' : ''}${property}`;
}

/** The labels of a method in a class and its base classes. A guard uses that of the class that declares it. */
export function inheritedLabels(prototype: object, property: string | symbol): string[] {
  const sites: string[] = [];
  for (let level: object | null = prototype; level && level !== Object.prototype;) {
    sites.push(`${level.constructor.name}.${String(property)}`);
    level = Object.getPrototypeOf(level) as object | null;
  }
  return sites;
}
