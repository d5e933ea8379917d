import { worstOverlap, type PerceivedHold } from '../../faults/checkers/overlaps.js';
import { fencedViolation, type FencedHold } from '../../faults/checkers/fenced-holds.js';
import { misreportedLosses } from '../../faults/checkers/loss-reports.js';
import { sumBatchCounts, type BatchCounts } from './batches.js';
import { Caller, type CallerObserver } from './caller.js';
import type { LeaseRecord } from './lease-record.js';
import { Host } from './host.js';
import { LeaseLedger } from './lease-ledger.js';
import type { ServerFlaw } from './lock-server.js';
import { callOncePerKey, silentRepeats, type OnceRun } from './once-caller.js';
import type { Plan } from './plan.js';
import { Process, SHUTDOWN_TIMEOUT_MS } from './process.js';
import { QuorumServers } from './redlock/quorum-servers.js';
import { Random } from './random.js';
import { Resource } from './resource.js';
import type { ScheduleFault, Servers } from './servers.js';
import { SingleServer } from './single-server.js';
import { VirtualTime } from './virtual-time.js';
import { unprefixed, type LinkFlaw } from './network-link.js';

/** Less clock drift than the library tolerates. */
const MAX_DRIFT = 0.004;
/** A simulation that needs more events is hanging or spinning. */
const MAX_STEPS = 60_000;
const SAMPLE_MS = 20;
/** The maximum retry delay of a waiter. */
const MAX_BACKOFF_MS = 1_000;
/** How long a key with waiters may stay free, excluding network latency. */
const PROMPT_MS = 100;
const TOLERANCE_MS = 250;
const MAX_BURST_SIZE = 40;
/** Enough for a call to acquire its keys concurrently. */
const MANY_KEYS = 10;

export interface Flaws {
  readonly server?: ServerFlaw | undefined;
  readonly wire?: LinkFlaw | undefined;
  /** Times leases by the wall clock, which is occasionally set back. */
  readonly wallClock?: boolean;
}

export interface SimulationResult {
  readonly problems: readonly string[];
  readonly acquired: number;
  readonly writes: number;
  readonly batches: BatchCounts;
  readonly steps: number;
  readonly trace: readonly string[];
}

/**
 * Runs processes and lock servers under faults in virtual time and checks the invariants. Deterministic for a seed.
 */
export class Simulation implements CallerObserver {
  readonly resource: Resource;
  private readonly problems: string[] = [];
  private readonly lines: string[] = [];
  private readonly time = new VirtualTime();
  private readonly random: Random;
  private readonly servers: Servers;
  private readonly processes: Process[] = [];
  private readonly running = new Map<Promise<void>, Process>();
  private readonly ledger = new LeaseLedger();
  private readonly fences = new Map<string, bigint>();
  private readonly waiting = new Map<string, Map<Caller, number>>();
  private readonly onceRuns: OnceRun[] = [];
  private isOver = false;

  constructor(
    private readonly plan: Plan,
    private readonly flaws: Flaws = {},
    private readonly traces = false,
  ) {
    this.random = new Random(plan.seed ^ 0x5eed);
    this.resource = new Resource(this.time, this.random);
    const world = {
      plan,
      flaws,
      time: this.time,
      random: this.random,
      ledger: this.ledger,
      processes: this.processes,
      trace: traces ? (line: string): void => this.trace(line) : undefined,
      host: (name: string) => this.host(name),
      reportViolation: (problem: string) => this.reportViolation(problem),
      checkLiveness: (key: string, freeForMs: number) => this.checkLiveness(key, freeForMs),
    };
    this.servers = plan.quorum ? new QuorumServers(world, plan.quorum) : new SingleServer(world);
    for (let n = 1; n <= this.plan.processes; n++) this.processes.push(this.process(`p${n}`));
  }

  async run(): Promise<SimulationResult> {
    try {
      await this.runPhases();
    } catch (error) {
      this.reportViolation(`I7: something threw: ${error instanceof Error ? error.stack : String(error)}`);
    }
    return {
      problems: this.problems,
      acquired: this.processes.reduce((sum, { records }) => sum + records.length, 0),
      writes: this.resource.accepted,
      batches: sumBatchCounts(this.processes.map(({ link }) => link.batches)),
      steps: this.time.steps,
      trace: this.lines,
    };
  }

  newestFence(key: string): bigint {
    return this.fences.get(key) ?? -1n;
  }

  acquired({ lease, host }: LeaseRecord): void {
    for (const [key, fence] of lease.fences) {
      if (fence > this.newestFence(key)) this.fences.set(key, fence);
      this.trace(`${host.name} holds ${key} with fence ${fence} for ${lease.expiresInMs.toFixed(1)} ms`);
    }
  }

  waitBegins(key: string, caller: Caller): void {
    const waiting = this.waiting.get(key) ?? new Map<Caller, number>();
    this.waiting.set(key, waiting.set(caller, this.time.nowMs));
  }

  unavailable(what: string, calledAtMs: number, error: Error): void {
    if (calledAtMs < this.recoveredAtMs || this.plan.faults.evictions > 0) return;
    this.reportViolation(`I6: ${what} failed without a fault: ${error.message}`);
  }

  waitEnds(key: string, caller: Caller, timedOut: boolean): void {
    if (timedOut) this.checkLiveness(key, this.servers.freeForMs(`sim:${key}`));
    this.waiting.get(key)?.delete(caller);
  }

  transfer(record: LeaseRecord, from: Process): void {
    const others = this.processes.filter((process) => process !== from && !process.stopped);
    const [first, ...more] = others;
    const { lease, share } = record;
    const handle = lease.handle();
    for (const [key, fence] of lease.fences)
      this.ledger.handedOver.add(`${key} ${fence}`).add(this.ledger.ownerOf(key, fence) ?? `${key} ${fence}`);
    // The adopter owns it from now on.
    record.end();
    if (!first) return;
    const to = this.random.pick([first, ...more]);
    this.trace(`${from.name} hands ${lease.key} (fence ${lease.fence}) over to ${to.name}`);
    this.time.after(this.random.between(0, 30), () =>
      to.host.receive(() => this.start(to, this.caller(to).adopt(handle, share))),
    );
  }

  reportViolation(problem: string): void {
    this.trace(`PROBLEM ${problem}`);
    this.problems.push(`${this.time.nowMs.toFixed(3)} ms: ${problem}`);
  }

  trace(line: string): void {
    if (!this.traces) return;
    // Without the random nonces of owners and reports, traces are reproducible.
    const text = line.replaceAll(/[0-9a-f]{24}-?/g, '');
    this.lines.push(`${this.time.nowMs.toFixed(3).padStart(10)}  ${text}`);
  }

  private async runPhases(): Promise<void> {
    const { forMs, callers } = this.plan;
    for (const process of this.processes) {
      process.host.receive(() => {
        for (let n = 0; n < callers; n++) this.start(process, this.caller(process).run(forMs));
        if (this.plan.quorum) this.start(process, callOncePerKey(process, this.random, forMs, this.onceRuns));
      });
    }
    this.scheduleFaults();
    this.scheduleBursts();
    this.sample();
    await this.until('all callers have finished', () => this.callersAreDone);
    await this.shutDown();
    this.checkInvariants();
    if (this.plan.observed) this.checkLossReports();
    this.servers.check?.();
    if (!this.servers.wasWiped)
      for (const problem of silentRepeats(this.onceRuns)) this.reportViolation(problem);
  }

  private get callersAreDone(): boolean {
    for (const process of this.running.values()) if (!process.host.isDead) return false;
    return true;
  }

  private get alive(): Process[] {
    return this.processes.filter(({ host }) => !host.isDead);
  }

  private start(process: Process, work: Promise<void>): void {
    this.running.set(work, process);
    work.then(
      () => this.running.delete(work),
      (error: unknown) => {
        this.running.delete(work);
        this.reportViolation(`a caller failed: ${error instanceof Error ? error.stack : String(error)}`);
      },
    );
  }

  private async until(what: string, isDone: () => boolean): Promise<void> {
    if (await this.time.run(isDone, MAX_STEPS)) return;
    this.reportViolation(`I8: condition never reached: ${what}`);
  }

  private async shutDown(): Promise<void> {
    const startMs = this.time.nowMs;
    let stopping = this.alive.length;
    for (const process of this.alive) {
      process.host.receive(() => void process.stop().then(() => stopping--));
    }
    await this.until('all services have stopped', () => stopping === 0);
    const tookMs = this.time.nowMs - startMs;
    const limitMs = SHUTDOWN_TIMEOUT_MS + 2 * this.plan.callTimeoutMs;
    if (tookMs > limitMs + TOLERANCE_MS)
      this.reportViolation(`I8: stopping took ${tookMs} ms instead of ${limitMs} ms`);
    this.isOver = true;
    await this.expectNothingLeft('when all had stopped');
    const endMs = this.time.nowMs + this.plan.callTimeoutMs + this.plan.network.strayMs + 50;
    this.time.at(endMs, () => undefined);
    await this.until('the end', () => this.time.nowMs >= endMs);
    await this.expectNothingLeft('at the end');
    for (const { host, locks } of this.alive) {
      if (host.pendingTimers > 0) this.reportViolation(`I5: ${host.name} left ${host.pendingTimers} timers`);
      if (locks.unsent > 0) this.reportViolation(`I5: ${host.name} left ${locks.unsent} requests unsent`);
    }
  }

  /** Exempts killed processes and dropped cleanups, whose entries are left to expire. */
  private async expectNothingLeft(when: string): Promise<void> {
    if (this.servers.wasWiped) return;
    const ours = this.alive.filter(
      ({ gaveUp, stoppedAtMs = 0 }) => !gaveUp && stoppedAtMs >= this.plan.healAtMs,
    );
    for (const { key, owner, fence } of await this.servers.holders()) {
      const process = ours.find(({ name }) => owner.startsWith(`${name}~`));
      if (!process || this.ledger.handedOver.has(`${key} ${fence}`) || this.ledger.handedOver.has(owner))
        continue;
      this.reportViolation(`I5: ${when}, ${process.name} had left ${key} (fence ${fence}) on the server`);
    }
  }

  private checkInvariants(): void {
    this.problems.push(...this.resource.violations);
    const beliefs: PerceivedHold[] = [];
    const holds = new Map<string, FencedHold[]>();
    for (const { host, records } of this.processes) {
      for (const record of records) {
        if (record.violation !== undefined) this.reportViolation(record.violation);
        if (!record.isOver && !host.isDead) {
          this.reportViolation(`I3: ${host.name} was never notified of the loss of ${record.lease.key}`);
        }
        if (this.plan.healAtMs === 0 && record.isLostEarly) {
          this.reportViolation(`I6: ${host.name} lost ${record.lease.key} without a fault`);
        }
        for (const [key, fence] of record.lease.fences) {
          const evictedAtMs = this.servers.evictedAtMs(key, fence);
          const untilMs = Math.min(record.untilMs, evictedAtMs);
          const { share, fromMs } = record;
          const sharesGrant = this.ledger.handedOver.has(`${key} ${fence}`);
          beliefs.push({ key, who: host.name, fence, share, sharesGrant, fromMs, untilMs });
          if (record.share.mode !== 'exclusive' || this.plan.allModes) continue;
          this.noteHold(holds, key, fence, record, evictedAtMs);
        }
      }
    }
    const overlap = worstOverlap(beliefs);
    if (overlap) {
      const { key, who, us, atMs } = overlap;
      this.reportViolation(
        `I2: ${who.join(' and ')} held ${key} concurrently, ${us} µs from ${atMs.toFixed(3)} ms on`,
      );
    }
    for (const [key, ofKey] of holds) {
      const violation = fencedViolation(ofKey);
      if (!violation) continue;
      const { before, after } = violation;
      this.reportViolation(
        `I1: ${key}: fence ${after.fence} of ${after.owner} cannot come after fence ${before.fence} of ${before.owner}`,
      );
    }
  }

  private checkLossReports(): void {
    const holds = this.processes.flatMap(({ host, records, losses }) =>
      records.flatMap(({ lease, share, fromMs, workEndedAtMs: untilMs }) =>
        [...lease.fences].map(([key, fence]) => {
          const id = `${key} ${fence}`;
          // Only the response to a release reveals a recent eviction. A fault can lose it, and a handoff sends no release.
          const mayLackResponse =
            untilMs < this.recoveredAtMs || this.plan.turnsMs > 0 || this.ledger.handedOver.has(id);
          const isExcused =
            host.isDead ||
            this.servers.isLossHidden?.(key, fence) === true ||
            (mayLackResponse && this.servers.wasEvicted(this.ledger.ownerOf(key, fence)));
          const lossReports = losses.filter((loss) => loss === id).length;
          return { key, who: host.name, fence, share, fromMs, untilMs, lossReports, isExcused };
        }),
      ),
    );
    for (const problem of misreportedLosses(holds)) this.reportViolation(`I10: ${problem}`);
  }

  private noteHold(
    holds: Map<string, FencedHold[]>,
    key: string,
    fence: bigint,
    record: LeaseRecord,
    evictedAtMs: number,
  ): void {
    const ofKey = holds.get(key) ?? [];
    holds.set(key, ofKey);
    const confirmation = this.ledger.confirmations.get(`${key} ${fence}`);
    // A transferred lease has no single holder interval.
    if (!confirmation || this.ledger.handedOver.has(`${key} ${fence}`)) return;
    const expiresAtMs =
      confirmation.sentAtMs + (confirmation.untilMs - confirmation.sentAtMs) / this.servers.clockRate;
    const endsAtMs = Math.min(record.endedAtMs ?? record.lostAtMs ?? Infinity, expiresAtMs, evictedAtMs);
    const { calledAtMs: inv, fromMs: ret, host } = record;
    ofKey.push({ owner: host.name, fence, inv, ret, endsAtMs });
  }

  /** Liveness: once faults have ended, a key with waiters must be granted promptly. */
  private checkLiveness(name: string, freeForMs: number): void {
    const key = unprefixed(name);
    const waiting = [...(this.waiting.get(key) ?? [])].filter(([{ host }]) => host.isAwake);
    if (freeForMs <= 0 || waiting.length === 0) return;
    const waitingSinceMs = Math.min(...waiting.map(([, sinceMs]) => sinceMs));
    const { network, pollMs, batchedHeartbeats } = this.plan;
    const { nowMs } = this.time;
    // A predecessor's retry may be queued in its request limiter.
    const congestedUntilMs = Math.max(...this.alive.map((process) => process.congestedUntilMs));
    const sinceMs = Math.max(nowMs - freeForMs, waitingSinceMs, this.recoveredAtMs, congestedUntilMs);
    // A batched heartbeat skips recently seen waiters, and the retry takes another call.
    const pollsMs = (batchedHeartbeats ? 1.5 * pollMs + 2 * network.maxMs : pollMs) + 10;
    const mayMissWakeUp = network.lostHints + network.lateHints > 0 || this.plan.quorum !== undefined;
    const limitMs = PROMPT_MS + 6 * network.maxMs + (mayMissWakeUp ? pollsMs : 0);
    if (nowMs - sinceMs > limitMs) {
      this.reportViolation(
        `I4: ${key} was free for ${Math.round(nowMs - sinceMs)} ms despite waiters, instead of ${Math.round(limitMs)} ms`,
      );
    }
  }

  /** The time by which all effects of the faults must have ended. */
  private get recoveredAtMs(): number {
    const { network, pollMs, healAtMs, callTimeoutMs } = this.plan;
    if (healAtMs === 0) return 0;
    // A server that lost its tombstones may queue late claims of abandoned owners.
    const lateMs = this.servers.wasWiped ? network.strayMs + 3 * pollMs : 0;
    return healAtMs + callTimeoutMs + MAX_BACKOFF_MS + 3 * pollMs + 400 + lateMs;
  }

  private sample(): void {
    if (this.isOver) return;
    this.time.after(SAMPLE_MS, () => this.sample());
    this.servers.sample();
  }

  private scheduleFaults(): void {
    const { faults, healAtMs } = this.plan;
    if (healAtMs === 0) return;
    const schedule: ScheduleFault = (what, count, maxMs, act) => {
      for (let n = 0; n < count; n++) {
        const atMs = this.random.between(0, healAtMs * 0.9);
        const forMs = Math.min(this.random.between(1, maxMs), healAtMs - atMs);
        const process = this.random.pick(this.processes as [Process, ...Process[]]);
        this.time.at(atMs, () => {
          this.trace(`fault: ${what} (${process.name}, ${forMs.toFixed(1)} ms)`);
          act(process, forMs);
        });
      }
    };
    schedule('freeze', faults.pauses, 700, ({ host }, forMs) => host.pause(forMs));
    schedule('suspend', faults.suspensions, 700, ({ host }, forMs) => host.suspend(forMs));
    schedule('leap', faults.clockJumps, 900, ({ host }, byMs) =>
      host.jumpClock(this.flaws.wallClock ? -byMs : byMs),
    );
    this.servers.scheduleFaults(schedule);
    schedule('kill', faults.kills, 1, (process) => this.kill(process));
    schedule('stop', faults.stops, 1, (process) => this.stopEarly(process));
  }

  private scheduleBursts(): void {
    const { bursts, burstKeys, forMs } = this.plan;
    for (let n = 0; n < bursts; n++) {
      const process = this.random.pick(this.processes as [Process, ...Process[]]);
      const callers = this.random.integer(5, MAX_BURST_SIZE);
      const startBurst = (): void => {
        if (process.stopped) return;
        this.trace(`${callers} callers come to ${process.name} at once`);
        for (let at = 0; at < callers; at++) {
          const other = at + this.random.integer(1, burstKeys.length - 1);
          const wanted = at % 2 ? [at, other] : Array.from({ length: MANY_KEYS }, (_, nth) => other + nth);
          const keys = wanted.map((nth) => burstKeys[nth % burstKeys.length]) as [string, ...string[]];
          this.start(process, this.caller(process, { ...this.plan, keys }).callOnce());
        }
      };
      this.time.at(this.random.between(0, forMs), () => process.host.receive(startBurst));
    }
  }

  private kill(process: Process): void {
    if (this.alive.length < 2) return;
    process.host.kill();
    for (const record of process.records) record.die();
  }

  private stopEarly(process: Process): void {
    process.host.receive(() => void process.stop());
  }

  private caller(process: Process, plan = this.plan): Caller {
    return new Caller(process, this.random, plan, this);
  }

  private host(name: string): Host {
    const rate = 1 + this.random.between(-MAX_DRIFT, MAX_DRIFT);
    return new Host(name, this.time, this.random, rate, this.random.between(0, 1_000_000));
  }

  private process(name: string): Process {
    const host = this.host(name);
    const link = this.servers.connect(host, (key) => client.wants(key));
    const client: Process = new Process(host, link, this.ledger.confirmations, this.plan);
    return client;
  }
}
