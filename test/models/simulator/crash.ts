import type { Grant, RenewOutcome } from '../../../lib/spi/lock-backend.js';
import type { ServerStatus } from '../../../lib/backends/redis/restarts/restart-monitor.js';
import type { Host } from './host.js';
import type { LockServer } from './lock-server.js';
import { confirmationId, type NetworkLink } from './network-link.js';
import type { CrashPlan } from './plan.js';
import type { ScheduleFault, World } from './servers.js';

/** As on Redis, it is more than twice the longest delay of a reconnect. */
export const GRACE_MS = 250;
const MAX_DOWNTIME_MS = 60;
const MAX_RECONNECT_MS = 40;
/** With other faults, a process may return after the grace period. */
const MAX_LATE_RECONNECT_MS = 500;
/** A lease with this much left outlasts the downtime, the reconnect and the requests that restore it. */
const OUTLASTING_MS = 240;

/** The crash and restart of the reference server, with the checks of the restart rule (ADR 57). */
export class Crash {
  private crashedAtMs = Infinity;
  private startedAtMs = -Infinity;
  /** The holders at the crash that have not restored their leases. */
  private readonly forgotten = new Map<string, Pick<Grant, 'claim' | 'fence'>>();
  private hasGranted = false;
  /** Whether a process has first connected after the crash, and so grants at once. */
  private hasLateStart = false;
  /** The time that each lease had left at the crash, by key and fencing token, if that was the only fault. */
  private readonly leftMs = new Map<string, number>();

  /** @param onLost called for a lease that can no longer be restored, which excuses an overlap */
  constructor(
    private readonly world: World,
    private readonly plan: CrashPlan,
    private readonly host: Host,
    private readonly server: LockServer,
    private readonly onLost: (key: string, fence: bigint) => void,
  ) {}

  get status(): ServerStatus {
    const { startedAtMs } = this;
    return {
      runId: String(startedAtMs),
      startedAtMs,
      timeMs: this.host.now(),
      acceptsWrites: true,
    };
  }

  schedule(schedule: ScheduleFault, links: readonly NetworkLink[], onDataLoss: () => void): void {
    const { time, random, plan } = this.world;
    let rollBack = (): void => this.server.wipe();
    if (this.plan.data === 'a snapshot')
      time.at(random.between(0, plan.healAtMs / 2), () => (rollBack = this.server.snapshot()));
    schedule(`crash, back with ${this.plan.data}`, 1, MAX_DOWNTIME_MS, (_, forMs) => {
      const maxDelayMs = this.plan.isOnlyFault ? MAX_RECONNECT_MS : MAX_LATE_RECONNECT_MS;
      const leftMs = Math.max(0, plan.healAtMs - time.nowMs - forMs);
      for (const link of links) link.disconnect(forMs + Math.min(leftMs, maxDelayMs * random.next() ** 2));
      this.host.receive(() => {
        this.crash();
        if (this.plan.data === 'everything') return;
        for (const holder of this.server.holders()) this.forgotten.set(holder.claim.owner, holder);
        onDataLoss();
        rollBack();
      });
    });
  }

  /** Call when a process has identified the server for the first time. */
  onStart(): void {
    this.hasLateStart ||= this.crashedAtMs < Infinity;
  }

  /** Call before the server grants a lock. */
  onGrant(): void {
    if (this.crashedAtMs === Infinity || this.hasGranted) return;
    this.hasGranted = true;
    if (this.plan.isOnlyFault && !this.hasLateStart) return;
    for (const { claim, fence } of this.forgotten.values()) this.onLost(claim.key, fence);
  }

  restore(grant: Grant, sinceUs: number): RenewOutcome {
    const outcome = this.server.restore(grant, sinceUs);
    if (outcome === 'gone') return outcome;
    this.forgotten.delete(grant.claim.owner);
    const what = confirmationId(grant);
    if (this.crashedAtMs === Infinity) this.world.reportViolation(`C1: ${what} was restored without a crash`);
    if (this.hasGranted) this.world.reportViolation(`C1: ${what} was restored after another grant`);
    return outcome;
  }

  /** Whether the crash may have erased what happened at that time. */
  hasErased(atMs: number): boolean {
    return this.plan.data !== 'everything' && atMs <= this.crashedAtMs && this.crashedAtMs < Infinity;
  }

  /** @param wasEvicted whether an operator has released the lease */
  check(wasEvicted: (key: string, fence: bigint) => boolean): void {
    const { maxConcurrency, callTimeoutMs } = this.world.plan;
    // Unlike a renewal, a release waits in the limiter, whose slots the requests of the downtime keep until they time out.
    const releaseDelayMs = maxConcurrency === Infinity ? 0 : callTimeoutMs;
    for (const { name, records, losses } of this.world.processes) {
      for (const { lease, isFirm, fromMs, endedAtMs = Infinity } of records) {
        const id = `${lease.key} ${lease.fence}`;
        const isReleasedEarly = endedAtMs < this.crashedAtMs + OUTLASTING_MS;
        const isOutlasting =
          (this.leftMs.get(id) ?? 0) > OUTLASTING_MS + (isReleasedEarly ? releaseDelayMs : 0);
        if (!isFirm || lease.keys.length > 1 || fromMs > this.crashedAtMs || !isOutlasting) continue;
        if (losses.includes(id) && !wasEvicted(lease.key, lease.fence))
          this.world.reportViolation(`C2: ${name} lost ${id} in a crash that it could have survived`);
      }
    }
  }

  private crash(): void {
    this.crashedAtMs = this.world.time.nowMs;
    this.startedAtMs = this.host.now();
    this.server.dropSubscriptions();
    if (!this.plan.isOnlyFault) return;
    for (const { records } of this.world.processes)
      for (const { lease, isOver, untilMs } of records)
        if (!isOver) this.leftMs.set(`${lease.key} ${lease.fence}`, untilMs - this.crashedAtMs);
  }
}
