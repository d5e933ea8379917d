/** Bounds a map or set by deleting entries in insertion order until at most `maxSize` remain. */
export function evictOldest<K>(collection: Map<K, unknown> | Set<K>, maxSize: number): void {
  if (collection.size <= maxSize) return;
  for (const key of collection.keys()) {
    collection.delete(key);
    if (collection.size <= maxSize) return;
  }
}
