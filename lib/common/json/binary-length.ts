const MAX_DEPTH = 100;

/**
 * Counts the elements of the Buffers and typed arrays in a payload, each of which takes at least a character of JSON.
 * `JSON.stringify` needs many times their size in memory, so their length must be checked first.
 *
 * @returns NaN if the payload may be circular
 */
export function binaryLengthOf(value: unknown, depth = 0): number {
  if (typeof value !== 'object' || value === null) return 0;
  if (Buffer.isBuffer(value)) return value.length;
  // its JSON need not contain its properties
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return 0;
  if (ArrayBuffer.isView(value)) return (value as { length?: number }).length ?? 0;
  if (depth > MAX_DEPTH) return NaN;
  let length = 0;
  for (const item of Array.isArray(value) ? value : Object.values(value)) {
    length += binaryLengthOf(item, depth + 1);
    if (Number.isNaN(length)) break;
  }
  return length;
}
