/** Publishes and reads which shards have an owner. */
import type { HeldLease } from '../core/lease/lease.js';
import type { LeaseSource } from '../runtime/lease-source.js';
import type { ShardSettings } from './shard-settings.js';

/** One bit per shard must fit into an owner name. */
const SHARDS_PER_SEGMENT = 512;

/** Followed by the group name. */
export const SHARD_MAP_PREFIX = 'shard-map:';

interface Segment {
  readonly text: string;
  readonly lease: HeldLease;
}

/**
 * Each instance holds a shared lock whose owner name encodes its shards. One read therefore finds the free shards, and a
 * dead instance's entry expires with its shards. The map is only a hint: the shard's lock decides.
 */
export class ShardMap {
  private readonly segments = new Map<number, Segment>();
  private readonly key: string;

  constructor(
    private readonly leases: LeaseSource,
    private readonly settings: ShardSettings,
  ) {
    this.key = SHARD_MAP_PREFIX + settings.group;
  }

  /** Returns the shards that no instance lists, in ascending order. */
  async free(): Promise<number[]> {
    const taken = new Set<number>();
    for (const { owner } of (await this.leases.inspect(this.key))?.holders ?? [])
      for (const index of indexesOf(owner)) taken.add(index);
    return Array.from({ length: this.settings.shards }, (_, index) => index).filter(
      (index) => !taken.has(index),
    );
  }

  /** Publishes this instance's shards if they have changed. */
  async publish(owned: readonly number[]): Promise<void> {
    const { shards } = this.settings;
    for (let part = 0; part * SHARDS_PER_SEGMENT < shards; part++) {
      const text = encodeSegment(part, owned);
      const old = this.segments.get(part);
      if (old?.text === text && old?.lease.held !== false) continue;
      if (text === undefined) this.segments.delete(part);
      else this.segments.set(part, { text, lease: await this.hold(text) });
      await old?.lease[Symbol.asyncDispose]();
    }
  }

  private hold(text: string): Promise<HeldLease> {
    const { leaseMs } = this.settings;
    return this.leases.acquire(
      this.key,
      { mode: 'shared', ttl: leaseMs, wait: 0, pattern: this.key },
      { identity: text },
    );
  }
}

/** Encodes one segment as `<part>.<bitmap>`; undefined if it is empty. */
function encodeSegment(part: number, owned: readonly number[]): string | undefined {
  const bits = Buffer.alloc(SHARDS_PER_SEGMENT / 8);
  let length = 0;
  for (const index of owned) {
    const bit = index - part * SHARDS_PER_SEGMENT;
    if (bit < 0 || bit >= SHARDS_PER_SEGMENT) continue;
    const byte = bit >> 3;
    bits.writeUInt8(bits.readUInt8(byte) | (1 << (bit & 7)), byte);
    length = Math.max(length, byte + 1);
  }
  return length === 0 ? undefined : `${part}.${bits.subarray(0, length).toString('base64url')}`;
}

/** Decodes the shard indexes in an owner name. */
export function indexesOf(owner: string): number[] {
  const [part = '', text = ''] = owner.slice(0, owner.lastIndexOf('~')).split('.');
  const indexes: number[] = [];
  Buffer.from(text, 'base64url').forEach((bits, byte) => {
    for (let bit = 0; bit < 8; bit++)
      if (bits & (1 << bit)) indexes.push(Number(part) * SHARDS_PER_SEGMENT + byte * 8 + bit);
  });
  return indexes;
}
