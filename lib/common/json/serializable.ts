/** Adds a non-enumerable `toJSON` that writes bigint properties as decimal strings, which keeps their precision. */
export function serializable<T extends object>(value: T): T {
  return Object.defineProperty(value, 'toJSON', { value: toJSON, configurable: true, writable: true });
}

function toJSON(this: object): object {
  return Object.fromEntries(
    Object.entries(this).map(([name, value]) => [name, typeof value === 'bigint' ? String(value) : value]),
  );
}
