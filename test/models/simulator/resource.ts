import { FenceGuard } from '../../../lib/core/lease/fence-guard.js';
import type { Host } from './host.js';
import type { Random } from './random.js';
import type { VirtualTime } from './virtual-time.js';

/** The guarded resource: one remote counter per key, incremented by a fenced read and write. */
export class Resource {
  accepted = 0;
  private readonly guard = new FenceGuard();
  private readonly counters = new Map<string, number>();
  private readonly writes = new Map<string, number>();

  constructor(
    private readonly time: VirtualTime,
    private readonly random: Random,
  ) {}

  /** Resolves with undefined if the token is stale. */
  read(from: Host, key: string, fence: bigint): Promise<number | undefined> {
    return this.request(from, () =>
      this.guard.accepts(key, fence) ? (this.counters.get(key) ?? 0) : undefined,
    );
  }

  write(from: Host, key: string, fence: bigint, value: number): Promise<boolean> {
    return this.request(from, () => {
      if (!this.guard.accepts(key, fence)) return false;
      this.accepted++;
      this.counters.set(key, value);
      this.writes.set(key, (this.writes.get(key) ?? 0) + 1);
      return true;
    });
  }

  /** Describes each key with a lost update. */
  get violations(): string[] {
    return [...this.writes]
      .filter(([key, writes]) => this.counters.get(key) !== writes)
      .map(([key, writes]) => `I1: ${key} counts ${this.counters.get(key)} after ${writes} accepted writes`);
  }

  private request<T>(from: Host, step: () => T): Promise<T> {
    return new Promise((resolve) => {
      // A paused host sends when it resumes.
      const delayMs = this.random.between(0.1, 8) + Math.max(0, from.resumesAtMs - this.time.nowMs);
      this.time.after(delayMs, () => {
        const response = step();
        this.time.after(this.random.between(0.1, 8), () => from.receive(() => resolve(response)));
      });
    });
  }
}
