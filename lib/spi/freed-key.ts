/** Lets a backend tell the core that a release has freed its key, although it has failed. Not part of the public SPI. */
const errors = new WeakSet<Error>();

/** Marks the error of a release that only leaves open whether the lock was still held. */
export function markKeyFreed(error: Error): void {
  errors.add(error);
}

export function hasFreedKey(error: Error): boolean {
  return errors.has(error);
}
