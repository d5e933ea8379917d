/** The private metadata in which Nest lists the injected properties of a class. */
const PROPERTIES = 'self:properties_metadata';

/**
 * Removes property injections from a dependency of the services and from its transitive dependencies, because Nest 11
 * would hang on the cycle. `LockInventory` assigns the services later.
 */
export function removePropertyInjections(
  type: unknown,
  tokens: readonly symbol[],
  seen: Set<unknown> = new Set(),
): void {
  if (typeof type !== 'function' || seen.has(type)) return;
  seen.add(type);
  const known = metadataOf<{ readonly key: unknown; readonly type: unknown }>(PROPERTIES, type);
  const properties = known.filter(({ key }) => !tokens.some((token) => token === key));
  if (properties.length < known.length) Reflect.defineMetadata(PROPERTIES, properties, type);
  const needed = [...metadataOf('design:paramtypes', type), ...properties.map((property) => property.type)];
  for (const other of needed) removePropertyInjections(other, tokens, seen);
}

function metadataOf<T>(key: string, type: object): readonly T[] {
  return (Reflect.getMetadata(key, type) as readonly T[] | undefined) ?? [];
}
