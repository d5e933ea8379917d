const MAX_ENTRIES = 20_000;

/** A map that drops its least recently written entry when it is full, because most keys are used only once. */
export class BoundedMap<V> extends Map<string, V> {
  override set(key: string, value: V): this {
    this.delete(key);
    if (this.size >= MAX_ENTRIES) this.delete(this.keys().next().value!);
    return super.set(key, value);
  }
}
