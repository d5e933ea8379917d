import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { SystemClock } from '../../../lib/common/time/clock.js';
import { LockLostError } from '../../../lib/common/errors/errors.js';
import type { Lease } from '../../../lib/core/lease/lease.interface.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { fenceRegressions, overlapsOf, type PerceivedHold } from '../../faults/checkers/overlaps.js';
import { EXCLUSIVE } from '../../faults/checkers/share.js';
import { Ledger } from '../apps/ledger.js';
import { EventLoopMonitor } from '../event-loop-monitor.js';
import { until } from '../until.js';
import { realProcess } from '../real-process.js';

/**
 * How the primary is replaced.
 *
 * - `clean`: a replica is promoted while all nodes are healthy.
 * - `frozen`: the primary is paused until it has been replaced, then resumes.
 * - `losing`: the primary crashes with unreplicated writes.
 */
export type FailoverKind = 'clean' | 'frozen' | 'losing';

/** Servers on which a failover can be triggered. */
export interface FailoverTarget {
  /** Whether a grant requires a replica's acknowledgement. */
  readonly isConfirmed: boolean;
  backend(): LockBackend;
  /** Returns keys of which at least the first half is on the primary that will fail. */
  keys(stem: string, count: number): Promise<string[]>;
  /** Resolves when the new primary accepts writes. Writes made in `meanwhile` are not replicated. */
  failOver(kind: FailoverKind, meanwhile: () => Promise<void>): Promise<void>;
  /** Resolves when all servers are healthy again. */
  heal(): Promise<void>;
  /** The keys left on the primaries, excluding fencing tokens and tombstones. */
  leftovers(): Promise<string[]>;
}

export interface FailoverReport {
  /** The time from the fault until acquisitions succeed consistently. */
  readonly recoveredMs: number;
  /** The number of reported lock losses by reason, such as `gone` or `silent`. */
  readonly lost: Readonly<Record<string, number>>;
  /** The minimum remaining TTL when a loss was reported; Infinity without losses. */
  readonly slackMs: number;
  /** The number of waiters that did and did not acquire the lock before their timeout. */
  readonly served: number;
  readonly refused: number;
  /** The number of locks granted after replication stopped. */
  readonly late: number;
  /** How many of those were held to the end. */
  readonly lateKept: number;
  /** The number of mutual exclusion violations, and the longest one. */
  readonly doubles: number;
  readonly longestDoubleMs: number;
  /** The longest event-loop stall. Deadlines may be missed by this much. */
  readonly stallMs: number;
  /** Descriptions of violated invariants. */
  readonly violations: readonly string[];
}

/** The key prefix of the scenario's locks. */
export const PREFIX = 'trial';

interface Loss {
  readonly reportedAtMs: number;
  readonly endMs: number;
  readonly why: string;
}

interface Holding {
  readonly lease: Lease;
  readonly belief: PerceivedHold & { untilMs: number };
}

const HOLDERS = 50;
const LATE = 20;
const LATE_TURNS = 10;
/** Short leases expire during the failover; long ones can survive it. */
const SHORT_TTL_MS = 2_000;
const LONG_TTL_MS = 10_000;
const LONG_WAIT_MS = 60_000;
const SHORT_WAIT_MS = 1_500;
/** The timeout for acquisitions that are expected to fail. */
const FAILING_WAIT_MS = 1_000;
/** How far a public call may exceed its deadline. */
const GRACE_MS = 250;
const PROBE_PAUSE_MS = 20;
/** An event-loop stall this close to an event may have delayed it. */
const STALL_WINDOW_MS = 100;

/**
 * Triggers a failover while one service holds fifty leases, a second waits for them and a third acquires continuously.
 * Then releases everything and checks the history against the invariants.
 */
export class FailoverScenario {
  private readonly clock = new SystemClock();
  private readonly ledger = new Ledger(this.clock);
  private readonly beliefs: PerceivedHold[] = [];
  private readonly violations: string[] = [];
  private readonly losses: Loss[] = [];
  private readonly holdings: Holding[] = [];
  private readonly waits: Promise<void>[] = [];
  private readonly loop = new EventLoopMonitor(this.clock);
  private readonly services: LockService[] = [];
  private faultAtMs = NaN;
  private recoveredAtMs = NaN;
  /** Why the last acquisition failed. */
  private lastError = '';
  private isOver = false;
  private served = 0;
  private refused = 0;

  private constructor(private readonly target: FailoverTarget) {}

  /** Resolves with the report even if invariants were violated. */
  static async run(target: FailoverTarget, kind: FailoverKind): Promise<FailoverReport> {
    const scenario = new FailoverScenario(target);
    const note = (reason: unknown): void => void scenario.violations.push(`nobody handled ${String(reason)}`);
    realProcess.on('unhandledRejection', note);
    process.on('uncaughtException', note);
    try {
      return await scenario.go(kind);
    } finally {
      scenario.loop.stop();
      scenario.isOver = true;
      await Promise.all(scenario.services.map((service) => service.stop()));
      realProcess.off('unhandledRejection', note);
      process.off('uncaughtException', note);
    }
  }

  private async go(kind: FailoverKind): Promise<FailoverReport> {
    const { target } = this;
    const [holders, waiters, prober] = [await this.service(), await this.service(), await this.service()];
    await this.hold(holders, await target.keys('held', HOLDERS));
    const held = this.holdings.map(({ lease }) => lease.key);
    held.forEach((key, at) => this.wait(waiters, key, at % 4 < 2 ? LONG_WAIT_MS : SHORT_WAIT_MS));
    const settled = (): number => this.served + this.refused;
    await until(() => waiters.gauges.waiting + settled() >= HOLDERS, 'all callers wait');
    const probes = await target.keys('probe', 10);
    const lateKeys = await target.keys('late', LATE);
    // A holder restores a lost lock if its slot of a cluster has never had a fencing token, so each gets one.
    for (const key of lateKeys) await holders.using(key, () => undefined);
    this.faultAtMs = this.clock.now();
    const probing = this.probe(prober, probes);
    let late = 0;
    await target.failOver(kind, async () => {
      late = await this.holdLate(holders, waiters, lateKeys);
      this.faultAtMs = this.clock.now();
    });
    await target.heal();
    await this.settle();
    // Holders and waiters may finish before the probing client has found the new primary.
    await until(() => !Number.isNaN(this.recoveredAtMs), 'an acquisition works again');
    const lateKept = this.holdings.filter(({ lease }) => lateKeys.includes(lease.key) && lease.held).length;
    this.isOver = true;
    await probing;
    await this.releaseAll();
    await Promise.all(this.waits);
    await Promise.all(this.services.map((service) => service.stop()));
    await this.checkLeftovers();
    return this.report(late, lateKept);
  }

  private async service(): Promise<LockService> {
    const { clock, ledger } = this;
    const service = new LockService(ledger.over(this.target.backend()), { clock, prefix: PREFIX });
    this.services.push(service);
    await service.start();
    return service;
  }

  private async hold(service: LockService, keys: readonly string[]): Promise<void> {
    // Warm up, so that one-time work such as slot lookup does not distort the send times.
    await Promise.all(keys.map((key) => service.using(key, () => undefined)));
    const leases = await Promise.all(
      keys.map((key, at) => service.acquire(key, { ttl: at % 2 ? LONG_TTL_MS : SHORT_TTL_MS })),
    );
    for (const lease of leases) this.holdings.push(this.track(lease));
  }

  /** Acquires locks that are not replicated. @returns the number granted */
  private async holdLate(
    holders: LockService,
    waiters: LockService,
    keys: readonly string[],
  ): Promise<number> {
    const wait = this.target.isConfirmed ? FAILING_WAIT_MS : LONG_WAIT_MS;
    const acquire = async (key: string): Promise<Lease> => {
      // Issue fencing tokens that the new primary will not know either.
      for (let turn = 0; turn < LATE_TURNS; turn++) await holders.using(key, { wait }, () => undefined);
      return holders.acquire(key, { ttl: LONG_TTL_MS, wait });
    };
    const attempts = await Promise.allSettled(keys.map(acquire));
    const leases = attempts.flatMap((attempt) => (attempt.status === 'fulfilled' ? [attempt.value] : []));
    for (const lease of leases) {
      this.holdings.push(this.track(lease));
      this.wait(waiters, lease.key, LONG_WAIT_MS);
    }
    return leases.length;
  }

  private track(lease: Lease): Holding {
    const { key, fence } = lease;
    const who = `acquisition ${this.beliefs.length}`;
    const belief = { key, who, fence, share: EXCLUSIVE, fromMs: this.clock.now(), untilMs: Infinity };
    this.beliefs.push(belief);
    const onLost = (): void => {
      const nowMs = this.clock.now();
      const endMs = this.ledger.endMs(`${PREFIX}:${lease.key}`, lease.fence);
      belief.untilMs = Math.min(nowMs, endMs);
      const reason: unknown = lease.signal.reason;
      const why = reason instanceof LockLostError ? reason.reason : String(reason);
      this.losses.push({ reportedAtMs: nowMs, endMs, why });
    };
    if (lease.signal.aborted) onLost();
    else lease.signal.addEventListener('abort', onLost, { once: true });
    return { lease, belief };
  }

  /** Starts a waiter, which must either acquire and release the lock or fail by its deadline. */
  private wait(service: LockService, key: string, waitMs: number): void {
    const startMs = this.clock.now();
    const settled = (): void => {
      const nowMs = this.clock.now();
      const lateMs = nowMs - startMs - waitMs - GRACE_MS - this.loop.stalledMs(startMs, nowMs);
      if (lateMs > 0) this.violations.push(`${key}: a caller was answered ${lateMs} ms too late`);
    };
    const run = async (): Promise<void> => {
      const lease = await service.acquire(key, { wait: waitMs, ttl: LONG_TTL_MS }).catch((error: unknown) => {
        const name = error instanceof Error ? error.name : String(error);
        if (!/^Lock(?:Timeout|Unavailable)Error$/.test(name))
          this.violations.push(`${key}: ${String(error)}`);
        this.refused++;
      });
      settled();
      if (!lease) return;
      this.served++;
      const holding = this.track(lease);
      await sleep(5);
      await this.release(holding);
    };
    this.waits.push(run());
  }

  private async release({ lease, belief }: Holding): Promise<boolean | undefined> {
    belief.untilMs = Math.min(belief.untilMs, this.clock.now());
    // After a failure, cleanup continues in the background. Leftovers are checked at the end.
    return lease.release().catch(() => undefined);
  }

  private async probe(service: LockService, keys: readonly string[]): Promise<void> {
    for (let turn = 0; !this.isOver; turn++) {
      const key = keys[turn % keys.length] ?? '';
      const lease = await service.tryAcquire(key, { ttl: SHORT_TTL_MS }).catch((error: unknown) => {
        this.lastError = String(error);
        return null;
      });
      if (!lease) this.recoveredAtMs = NaN;
      else if (Number.isNaN(this.recoveredAtMs)) this.recoveredAtMs = this.clock.now();
      if (lease) await this.release(this.track(lease));
      await sleep(PROBE_PAUSE_MS);
    }
  }

  /** Waits until each lease was reported lost or was renewed after the recovery. */
  private async settle(): Promise<void> {
    const healedAtMs = this.clock.now();
    const knows = ({ lease }: Holding): boolean =>
      lease.signal.aborted || this.ledger.provenAtMs(`${PREFIX}:${lease.key}`, lease.fence) > healedAtMs;
    await until(() => this.holdings.every(knows), 'every holder knows');
  }

  private async releaseAll(): Promise<void> {
    await Promise.all(
      this.holdings.map(async (holding) => {
        const { lease } = holding;
        if (!lease.held) return;
        const answer = await this.release(holding);
        if (answer !== true)
          this.violations.push(`${lease.key}: was held to the end, but its release said ${answer}`);
      }),
    );
  }

  private async checkLeftovers(): Promise<void> {
    const left = await this.target.leftovers();
    if (left.length > 0) this.violations.push(`left on the servers: ${left.join(', ')}`);
  }

  private report(late: number, lateKept: number): FailoverReport {
    const { beliefs, losses, violations } = this;
    const slackMs = Math.min(...losses.map(({ reportedAtMs, endMs }) => endMs - reportedAtMs));
    for (const { reportedAtMs, endMs, why } of losses) {
      const excuseMs = this.loop.stalledMs(endMs - STALL_WINDOW_MS, reportedAtMs + STALL_WINDOW_MS);
      if (reportedAtMs > endMs + excuseMs)
        violations.push(`a loss (${why}) was told ${reportedAtMs - endMs} ms after the end of the ttl`);
    }
    if (Number.isNaN(this.recoveredAtMs))
      violations.push(`no acquisition works to the end: ${this.lastError}`);
    violations.push(...fenceRegressions(beliefs));
    assert(beliefs.length > HOLDERS, 'the history has holds to check');
    const overlaps = overlapsOf(beliefs);
    const reasons = [...new Set(['gone', 'silent', ...losses.map(({ why }) => why)])];
    return {
      recoveredMs: Math.max(0, this.recoveredAtMs - this.faultAtMs),
      lost: Object.fromEntries(reasons.map((why) => [why, losses.filter((loss) => loss.why === why).length])),
      slackMs,
      served: this.served,
      refused: this.refused,
      late,
      lateKept,
      doubles: overlaps.length,
      longestDoubleMs: (overlaps[0]?.us ?? 0) / 1_000,
      stallMs: this.loop.worstMs(),
      violations,
    };
  }
}
