import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import { Locks } from '../../../lib/core/locks.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import type { Share } from '../../faults/checkers/share.js';
import type { BatchCounts } from './batches.js';
import { LeaseRecord } from './lease-record.js';
import type { Host } from './host.js';
import type { Plan } from './plan.js';
import type { Confirmation } from './network-link.js';

export const SHUTDOWN_TIMEOUT_MS = 1_000;

/** The backend of a process, which observes its own traffic. */
export interface Link extends LockBackend {
  readonly batches: BatchCounts;
  /** When a request subject to the limiter last succeeded, in the client's running time. */
  readonly lastSuccessAtMs: number;
  /** Associates a locally issued fencing token with the confirmation of its lease. */
  confirmLocalFence?(key: string, fence: bigint): void;
}

/** One application instance: the real core on a simulated clock and network. */
export class Process {
  /** A `LockService` if the plan has once-per-key callers. */
  readonly locks: Locks;
  /** The warnings and errors in the log of a `LockService`. */
  readonly warnings: string[] = [];
  /** Every lease that its callers have held. */
  readonly records: LeaseRecord[] = [];
  /** The key and fencing token of each `lost` event. Empty if the plan observes no events. */
  readonly losses: string[] = [];
  /** A cleanup was dropped and its entry left to expire. */
  gaveUp = false;
  /** Calls of the library that have not returned. */
  calling = 0;
  stopped: Promise<void> | undefined;
  stoppedAtMs: number | undefined;
  /** When the request limiter last had a queue, in simulation time. */
  congestedUntilMs = -Infinity;
  private isCongested = false;
  /** The number of pending acquisitions per key. */
  private readonly wanted = new Map<string, number>();
  private active: LeaseRecord[] = [];

  constructor(
    readonly host: Host,
    readonly link: Link,
    private readonly confirmations: ReadonlyMap<string, Confirmation>,
    plan: Plan,
  ) {
    const settings = {
      clock: host,
      identity: host.name,
      prefix: 'sim',
      callTimeout: plan.callTimeoutMs,
      shutdownTimeout: SHUTDOWN_TIMEOUT_MS,
      localHandoff: plan.turnsMs,
    };
    const warn = (line: string): void => void this.warnings.push(line);
    const logSink = { warn, error: warn, log: () => undefined, debug: () => undefined };
    this.locks = plan.quorum
      ? new LockService(link, settings, undefined, { logSink })
      : new Locks(link, settings);
    if (plan.observed) {
      this.locks.events$.subscribe((event) => {
        if (event.type === 'cleanup-expired' || event.type === 'cleanups-left') this.gaveUp = true;
        if (event.type === 'lost') this.losses.push(`${event.key} ${event.fence}`);
      });
    }
    host.afterEvent = () => this.sample();
  }

  get name(): string {
    return this.host.name;
  }

  hold(lease: Lease, share: Share, calledAtMs: number, isFirm: boolean): LeaseRecord {
    for (const [key, fence] of lease.fences) this.link.confirmLocalFence?.(key, fence);
    const record = new LeaseRecord(this.host, lease, share, calledAtMs, this.confirmations, isFirm);
    this.records.push(record);
    this.active.push(record);
    return record;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.host.setTimer(resolve, ms);
    });
  }

  stop(): Promise<void> {
    // This ends the retries of markers.
    if (!this.stopped && this.locks instanceof LockService) void this.locks.onModuleDestroy();
    this.stopped ??= this.locks.stop().then(() => {
      this.stoppedAtMs = this.host.time.nowMs;
    });
    return this.stopped;
  }

  wants(key: string): boolean {
    return (this.wanted.get(key) ?? 0) > 0;
  }

  want(keys: readonly string[], more: 1 | -1): void {
    for (const key of keys) this.wanted.set(key, (this.wanted.get(key) ?? 0) + more);
  }

  private sample(): void {
    const wasCongested = this.isCongested;
    this.isCongested = this.locks.unsent > 0;
    if (wasCongested || this.isCongested) this.congestedUntilMs = this.host.time.nowMs;
    if (this.active.length === 0) return;
    for (const record of this.active) record.sample();
    if (this.active.some(({ isOver }) => isOver)) {
      this.active = this.active.filter(({ isOver }) => !isOver);
    }
  }
}
