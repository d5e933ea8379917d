import { isObject } from '../reflection.js';

interface Entry<Resolved> {
  readonly names: readonly string[];
  readonly values: readonly unknown[];
  readonly resolved: Resolved;
}

/**
 * Resolves an options object once, instead of on each call. An object is compared with its own earlier values, because
 * its owner may change it. An unknown object, such as a literal in a loop, is compared with the last one resolved.
 *
 * Only plain objects of primitive values are cached. A signal or callback would be retained, and a getter could
 * return another value than the one that was resolved.
 */
export class OptionsCache<Given extends object, Resolved> {
  private readonly entries = new WeakMap<Given, Entry<Resolved>>();
  private latest: Entry<Resolved> | undefined;

  /** @param resolve validates the options, which may be any value at runtime */
  constructor(private readonly resolve: (given: Given) => Resolved) {}

  of(given: Given): Resolved {
    if (!isObject(given) || Object.getPrototypeOf(given) !== Object.prototype) return this.resolve(given);
    const names = Object.getOwnPropertyNames(given);
    const known = this.entries.get(given) ?? this.latest;
    if (known && matches(known, given, names)) return known.resolved;
    const resolved = this.resolve(given);
    const properties = names.map((name) => Object.getOwnPropertyDescriptor(given, name));
    if (properties.some((property) => property?.get !== undefined || isObject(property?.value)))
      return resolved;
    this.latest = { names, values: properties.map((property): unknown => property?.value), resolved };
    this.entries.set(given, this.latest);
    return resolved;
  }
}

function matches(known: Entry<unknown>, given: object, names: readonly string[]): boolean {
  if (names.length !== known.names.length) return false;
  for (let at = 0; at < names.length; at++) {
    const name = names[at] as keyof typeof given;
    if (name !== known.names[at] || given[name] !== known.values[at]) return false;
  }
  return true;
}
