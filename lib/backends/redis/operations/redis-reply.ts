/** Parses the replies of the lock scripts. */
import type { Busy, HolderSnapshot, LockMode, LockSnapshot } from '../../../spi/lock-backend.js';

/** Integers arrive as strings if the client has `stringNumbers`. */
type Field = string | number;

const MODES = new Map<string, LockMode>([
  ['e', 'exclusive'],
  ['s', 'shared'],
  ['p', 'permits'],
]);

const STATES = new Map<string, 'lingering' | 'delayed'>([
  ['l', 'lingering'],
  ['d', 'delayed'],
]);

const FIELDS_PER_HOLDER = 6;

/** Parses a refusal of claim.lua. */
export function readBusy([holder, expiresInMs, ahead]: readonly Field[]): Busy {
  const when = { expiresInMs: Math.max(0, Number(expiresInMs)), ahead: Number(ahead) };
  return holder ? { holder: String(holder), ...when } : when;
}

/** Parses the result of snapshot.lua. */
export function readSnapshot(key: string, fields: readonly Field[]): LockSnapshot | null {
  const [waiting, kind, mode, ...rest] = fields;
  const holders: HolderSnapshot[] = [];
  let of = Infinity;
  for (let at = 0; at < rest.length; at += FIELDS_PER_HOLDER) {
    const [owner, take, ofThis, fence, expiresInMs, stateCode] = rest.slice(at, at + FIELDS_PER_HOLDER);
    of = Math.min(of, Number(ofThis));
    const state = STATES.get(String(stateCode));
    holders.push({
      owner: String(owner),
      take: Number(take),
      fence: BigInt(fence ?? 0),
      expiresInMs: Number(expiresInMs),
      ...(state && { state }),
    });
  }
  if (holders.length > 0) {
    return { key, mode: modeOf(mode), of, holders, waiting: Number(waiting) };
  }
  if (Number(waiting) === 0) return null;
  const [first, , firstOf] = String(kind).split(',');
  return {
    key,
    mode: modeOf(first),
    of: Number(firstOf ?? (first === 'e' ? 1 : 0)),
    holders,
    waiting: Number(waiting),
  };
}

/** Parses the reply of inspect-all.lua. */
export function readSnapshots(
  keys: readonly string[],
  reply: readonly unknown[],
): readonly (LockSnapshot | null)[] {
  return keys.map((key, index) => {
    const fields = reply[2 * index];
    const snapshot = Array.isArray(fields) ? readSnapshot(key, fields as readonly Field[]) : null;
    const line = (reply[2 * index + 1] ?? []) as readonly string[];
    return snapshot && { ...snapshot, line };
  });
}

function modeOf(letter: Field | undefined): LockMode {
  return MODES.get(String(letter)) ?? 'exclusive';
}
