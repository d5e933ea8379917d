import type { LockSnapshot } from '../spi/lock-backend.js';
import type { HeldLease } from '../core/lease/lease.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import type { ShardSettings } from './shard-settings.js';

/** What one note can say: a bit for each shard, in the characters that the name of an owner may have. */
const SHARDS_A_NOTE = 512;

/** How the keys begin that have them, by the names of their groups. */
export const SHARD_MAPS = 'shard-map:';

interface Note {
  readonly text: string;
  readonly lease: HeldLease;
}

/**
 * Which shards have an owner, as the owners say it: each holds a shared lock by a name that lists its shards. So whoever
 * wants some asks once instead of trying them one after the other, and a dead replica's word ends with its shards. It is
 * no more than a hint: the lock of a shard decides, and replicas of an older release say nothing.
 */
export class ShardMap {
  private readonly notes = new Map<number, Note>();
  private readonly key: string;

  constructor(
    private readonly runner: GuardRunner,
    private readonly inspect: (key: string) => Promise<LockSnapshot | null>,
    private readonly settings: ShardSettings,
  ) {
    this.key = SHARD_MAPS + settings.group;
  }

  /** Those of which nobody says that they are his, in their order. */
  async free(): Promise<number[]> {
    const taken = new Set<number>();
    for (const { owner } of (await this.inspect(this.key))?.holders ?? [])
      for (const index of indexesOf(owner)) taken.add(index);
    return Array.from({ length: this.settings.shards }, (_, index) => index).filter(
      (index) => !taken.has(index),
    );
  }

  /** Says which are ours; nothing is sent when that has been said. */
  async tell(owned: readonly number[]): Promise<void> {
    const { shards } = this.settings;
    for (let part = 0; part * SHARDS_A_NOTE < shards; part++) {
      const text = noteOf(part, owned);
      const old = this.notes.get(part);
      if (old?.text === text && old?.lease.held !== false) continue;
      if (text === undefined) this.notes.delete(part);
      else this.notes.set(part, { text, lease: await this.hold(text) });
      await old?.lease[Symbol.asyncDispose]();
    }
  }

  private hold(text: string): Promise<HeldLease> {
    const { ttlMs } = this.settings;
    return this.runner.contest(this.key, { mode: 'shared', ttl: ttlMs, wait: 0, pattern: this.key }, text);
  }
}

/** `1.` and the bits of the shards from 512 on; undefined when none of them is there. */
function noteOf(part: number, owned: readonly number[]): string | undefined {
  const bits = Buffer.alloc(SHARDS_A_NOTE / 8);
  let length = 0;
  for (const index of owned) {
    const bit = index - part * SHARDS_A_NOTE;
    if (bit < 0 || bit >= SHARDS_A_NOTE) continue;
    const byte = bit >> 3;
    bits.writeUInt8(bits.readUInt8(byte) | (1 << (bit & 7)), byte);
    length = Math.max(length, byte + 1);
  }
  return length === 0 ? undefined : `${part}.${bits.subarray(0, length).toString('base64url')}`;
}

/** The shards that such an owner says are his. */
export function indexesOf(owner: string): number[] {
  const [part = '', text = ''] = owner.slice(0, owner.lastIndexOf('~')).split('.');
  const indexes: number[] = [];
  Buffer.from(text, 'base64url').forEach((bits, byte) => {
    for (let bit = 0; bit < 8; bit++)
      if (bits & (1 << bit)) indexes.push(Number(part) * SHARDS_A_NOTE + byte * 8 + bit);
  });
  return indexes;
}
