/** A record that a method decorator stores in the metadata of its class. */
interface MethodRecord {
  readonly property: string | symbol;
}

/** The prototypes that are known to have no metadata, own or inherited. */
let undecorated = new WeakSet<object>();

export function addRecord(key: symbol, prototype: object, record: MethodRecord): void {
  undecorated = new WeakSet();
  Reflect.defineMetadata(key, [...ownRecords(key, prototype), record], prototype);
}

/**
 * False if a prototype and its ancestors have no metadata at all. The result is cached until this copy of the package
 * adds a record, so call it only for finished classes, such as those of providers.
 */
export function mayHaveRecords(prototype: object): boolean {
  if (undecorated.has(prototype)) return false;
  if (Reflect.getOwnMetadataKeys(prototype).length > 0) return true;
  const parent = Reflect.getPrototypeOf(prototype);
  if (parent && mayHaveRecords(parent)) return true;
  undecorated.add(prototype);
  return false;
}

/**
 * Yields the own and inherited records of a class with their declaring prototypes, except those of overridden methods.
 * Nest's `MetadataScanner` does not fit: it skips methods named by symbols.
 */
export function* recordsOf<T extends MethodRecord>(key: symbol, prototype: object): Iterable<[T, object]> {
  const overridden = new Set<string | symbol>();
  let level: object | null = prototype;
  for (; level && level !== Object.prototype; level = Reflect.getPrototypeOf(level)) {
    for (const record of ownRecords<T>(key, level))
      if (!overridden.has(record.property)) yield [record, level];
    for (const property of Reflect.ownKeys(level)) overridden.add(property);
  }
}

function ownRecords<T>(key: symbol, prototype: object): readonly T[] {
  return (Reflect.getOwnMetadata(key, prototype) as readonly T[] | undefined) ?? [];
}
