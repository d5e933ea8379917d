/** Splits renewals and heartbeats into bounded batches of one slot each. */

/** A full batch blocks the server for about half a millisecond. */
const MAX_BATCH_SIZE = 250;

export function batchesOf<T>(items: readonly T[], slotOf: (item: T) => number): T[][] {
  const batches: T[][] = [];
  const open = new Map<number, T[]>();
  for (const item of items) {
    const slot = slotOf(item);
    let batch = open.get(slot);
    if (!batch || batch.length === MAX_BATCH_SIZE) {
      batch = [];
      batches.push(batch);
      open.set(slot, batch);
    }
    batch.push(item);
  }
  return batches;
}

/** Names a batch in messages. */
export function describeBatch(keys: readonly string[]): string {
  return keys.length === 1 ? (keys[0] ?? '') : `${keys.length} locks`;
}
