import type { Lease } from 'nestjs-interlock';
import { BoundedMap } from '../bounded-map.js';
import type { Report } from '../report.js';

/** One execution of once-per-key work. */
export interface OnceRun {
  readonly instance: string;
  readonly key: string;
  readonly lease: Pick<Lease, 'held' | 'expiresInMs' | 'fence'>;
}

interface Success {
  readonly run: OnceRun;
  /** Until then, the lock itself keeps the key busy, even if its marker has not been stored. */
  readonly leaseEndMs: number;
  isConfirmed: boolean;
}

interface KeyState {
  readonly running: Set<OnceRun>;
  hasSucceeded: boolean;
  /** The latest success under a valid lease. Work that has seen its lease end leaves the key free. */
  success?: Success;
}

/** Checks that work is repeated only where the manual allows it, and skipped only after a success. */
export class OnceOracle {
  private readonly keys = new BoundedMap<KeyState>();

  constructor(private readonly report: Report) {}

  begin(run: OnceRun): void {
    const { instance, key, lease } = run;
    this.report.note(key, `${instance} begins the work, token ${lease.fence}, held ${lease.held}`);
    const state = this.keys.get(key) ?? { running: new Set(), hasSucceeded: false };
    this.keys.set(key, state);
    const objection = lease.held ? this.objectionTo(state) : undefined;
    if (objection) this.report.violate('once-repeated', key, `ran on ${instance} ${objection}`);
    state.running.add(run);
  }

  end(run: OnceRun, hasSucceeded: boolean): void {
    const { instance, key, lease } = run;
    const validMs = Math.round(lease.expiresInMs);
    this.report.note(
      key,
      `the work ${hasSucceeded ? 'returns' : 'throws'} on ${instance}, valid for ${validMs} ms`,
    );
    const state = this.keys.get(key);
    state?.running.delete(run);
    if (!state || !hasSucceeded) return;
    state.hasSucceeded = true;
    if (lease.held) state.success = { run, leaseEndMs: this.report.now() + validMs, isConfirmed: false };
  }

  /** The server has confirmed the release of a lock, which stores the marker of successful work. */
  confirm(key: string, fence: bigint): void {
    const success = this.keys.get(key)?.success;
    if (success?.run.lease.fence === fence) success.isConfirmed = true;
  }

  skip(instance: string, key: string): void {
    if (!this.keys.get(key)?.hasSucceeded)
      this.report.violate('once-skipped', key, `was a duplicate on ${instance}, but no work has succeeded`);
  }

  private objectionTo({ running, success }: KeyState): string | undefined {
    const other = [...running].find(({ lease }) => lease.held);
    if (other) return `while it runs on ${other.instance}`;
    if (success?.isConfirmed) return `after the marker of ${success.run.instance} was confirmed`;
    if (success && this.report.now() < success.leaseEndMs)
      return `within the lease of ${success.run.instance}`;
    return undefined;
  }
}
