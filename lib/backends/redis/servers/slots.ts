/** Computes Redis Cluster hash slots. */

const SLOTS = 16_384;

/** CRC-16/XMODEM table. `cluster-key-slot` is only a transitive dependency, so it cannot be imported. */
const table = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1;
  return crc;
});

/** @param crc checksum of the preceding text */
function crcOf(ascii: string, crc = 0): number {
  for (let at = 0; at < ascii.length; at++)
    crc = ((crc << 8) & 0xffff) ^ (table[(crc >> 8) ^ ascii.charCodeAt(at)] ?? 0);
  return crc;
}

/** Returns a function for the slot of `stem + number` that hashes the stem only once. */
export function slotsOfNumbered(stem: string): (number: number) => number {
  const crc = crcOf(stem);
  return (number) => crcOf(String(number), crc) % SLOTS;
}

/** Hashes the key's hash tag, or the whole key if it has none. */
export function slotOf(name: string): number {
  const open = name.indexOf('{');
  const close = open < 0 ? -1 : name.indexOf('}', open + 1);
  const tag = close > open + 1 ? name.slice(open + 1, close) : name;
  let crc = 0;
  for (const byte of Buffer.from(tag)) crc = ((crc << 8) & 0xffff) ^ (table[(crc >> 8) ^ byte] ?? 0);
  return crc % SLOTS;
}
