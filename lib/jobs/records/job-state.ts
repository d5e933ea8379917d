import { ascii } from './ascii.js';
import type { JobCause, JobEntry, JobOutcome, JobPlan, Order } from './job-entry.js';

/** So many ended runs of a job are kept, and so many of those that did not end well. */
export const LAST_RUNS = 20;
const LAST_FAILURES = 10;
/** Of that many ticks is known which shards were done. */
const LAST_PARTS = 3;
const MAX_UNAUDITED = 20;
/** Locks of ticks are kept for as long as this at least. */
const SHORTEST_MEMORY_MS = 60_000;
/** Two requests that are closer than that are one: somebody clicked twice. */
export const DOUBLE_CLICK_MS = 1_000;

/** Stored reasons for a skipped run. */
export const NOT_DUE = 'the tick is not part of the schedule in force';
export const SUPERSEDED = 'Superseded by the next tick.';

/** What is kept of a run. */
export interface RunNote extends Order {
  readonly replica: string;
  readonly beganMs: number;
  readonly endedMs?: number;
  /** Undefined while it runs, as far as its replica lives. */
  readonly outcome?: Exclude<JobOutcome, 'running'>;
  readonly error?: string;
  readonly cancelledBy?: string;
  /** Who found that it had not ended well, if not its own replica. */
  readonly foundBy?: string;
  /** The successful run that made up for this one. */
  readonly resolvedBy?: string;
  readonly shards?: readonly [of: number, mask: string];
}

export interface DueOrder extends Order {
  readonly dueMs: number;
}

/** Which shards of one tick are done. */
interface Parts {
  readonly tickMs: number;
  readonly of: number;
  readonly done: string;
  readonly failed: boolean;
}

export interface TimeRange {
  readonly afterMs: number;
  readonly untilMs: number;
}

interface Facts {
  plan?: JobPlan;
  /** The first tick that is not accounted for, where that is known. */
  nextMs?: number | undefined;
  /** Ticks up to this time have had their run, or are known to be missed. */
  accountedMs: number;
  paused?: { readonly by: string; readonly atMs: number } | undefined;
  /** In the order in which they began. */
  runs: RunNote[];
  orders: DueOrder[];
  parts: Parts[];
  /** Ranges that `accountedMs` passes over without checking their ticks, such as the time just before a pause. */
  unaudited?: TimeRange[];
}

export type MissedTicks = Pick<Entry<'missed'>, 'lost' | 'firstMs' | 'latestMs' | 'isPartial'>;
export type Entry<T extends JobEntry['type']> = Extract<JobEntry, { type: T }>;

/**
 * What the log of a job comes to. All replicas read the same entries in the same order, so what one of them finds here the
 * others find as well: who was first, what is due, and what did not happen. An entry that comes twice, or too late, changes
 * nothing.
 *
 * Older releases apply and compact the same log. The rules that decide which runs and orders exist, and `accountedMs`,
 * must therefore never change. They preserve unknown fields of a plan, an order and the base. Any other addition can
 * be lost in a compaction, so it must not start a run.
 */
export class JobState {
  private readonly facts: Facts;

  constructor(base: string | undefined) {
    const empty: Facts = { accountedMs: 0, runs: [], orders: [], parts: [] };
    this.facts = base === undefined ? empty : { ...empty, ...(JSON.parse(base) as Facts) };
  }

  get seen(): Readonly<Facts> {
    return this.facts;
  }

  /** The text that a new one can begin with. */
  get base(): string {
    return ascii(this.facts);
  }

  /** Ticks after this time are not accounted for. A schedule change can leave some before `accountedMs`. */
  get cursorMs(): number {
    const { plan, accountedMs, nextMs = Infinity } = this.facts;
    return plan?.previous ? Math.min(accountedMs, nextMs - 1) : accountedMs;
  }

  run(id: string): RunNote | undefined {
    return this.facts.runs.find((run) => run.id === id);
  }

  order(id: string): DueOrder | undefined {
    return this.facts.orders.find((order) => order.id === id);
  }

  /** What the shards of a tick came to; undefined when none is known. */
  partsOf(tickMs: number): 'done' | 'failed' | 'open' | undefined {
    const parts = this.facts.parts.find((known) => known.tickMs === tickMs);
    if (!parts) return undefined;
    if (parts.failed) return 'failed';
    return BigInt(`0x${parts.done}`) === (1n << BigInt(parts.of)) - 1n ? 'done' : 'open';
  }

  apply(atMs: number, entry: JobEntry): void {
    switch (entry.type) {
      case 'plan':
        return this.plan(atMs, entry);
      case 'begin':
        return this.begin(atMs, entry);
      case 'end':
        return this.end(atMs, entry);
      case 'late':
        return this.addLate(entry);
      case 'died':
        return this.bury(atMs, entry);
      case 'missed':
        return this.miss(atMs, entry);
      case 'order':
        return this.ask(atMs, entry);
      case 'drop':
        return this.drop(atMs, entry);
      case 'audited':
        if (this.facts.unaudited)
          this.facts.unaudited = this.facts.unaudited.filter(({ untilMs }) => untilMs !== entry.untilMs);
        return;
      case 'pause':
        this.deferAudit(atMs);
        this.facts.paused ??= { by: entry.by, atMs };
        return;
      case 'resume':
        return this.resume(atMs);
      case 'cancel':
        return this.cancel(atMs, entry);
      default:
        // of a later release
        return;
    }
  }

  /** What is new, or due at other times than before, has missed nothing. */
  private plan(atMs: number, { plan, nextMs }: Entry<'plan'>): void {
    const { facts } = this;
    const { plan: known } = facts;
    facts.plan = plan;
    if (known?.pattern === plan.pattern && known.timeZone === plan.timeZone) {
      facts.nextMs ??= nextMs;
      return;
    }
    facts.nextMs = undefined;
    this.account(atMs, nextMs);
  }

  private begin(atMs: number, entry: Entry<'begin'>): void {
    const { facts } = this;
    const { replica, nextMs, shards, isClaimed } = entry;
    let { order } = entry;
    if (facts.paused && order.cause !== 'manual') return;
    let known = this.run(order.id);
    const isAgain = isClaimed && known !== undefined;
    for (let before = isAgain ? known : undefined; before && isOver(before, replica, atMs); before = known) {
      this.bury(atMs, { type: 'died', id: before.id, by: replica });
      order = nextAttempt(before);
      known = this.run(order.id);
    }
    if (known && known.outcome !== 'missed' && known.outcome !== 'skipped') return;
    const asked = this.order(order.id);
    if (order.cause !== 'cron' && !asked && !isAgain) return;
    facts.runs = facts.runs.filter((run) => run !== known);
    facts.orders = facts.orders.filter((one) => one !== asked);
    this.keep({ ...order, replica, beganMs: atMs, ...(shards && { shards }) });
    if (order.cause === 'cron') this.accountTick(order.tickMs, nextMs);
  }

  private end(atMs: number, { id, replica, outcome, error, retryInMs }: Entry<'end'>): void {
    const run = this.run(id);
    if (run?.replica !== replica || outcome === 'running') return;
    if (run.outcome !== undefined && run.outcome !== 'died') return;
    const next = nextAttempt(run);
    if (this.run(next.id)) {
      // somebody else does it again by now, and that counts
      return this.change(run, { error: `${run.error ?? ''} It later reported "${outcome}".`.trim() });
    }
    this.facts.orders = this.facts.orders.filter((order) => order.id !== next.id);
    const { error: _, ...rest } = run;
    this.replace(run, { ...rest, endedMs: atMs, outcome, ...(error !== undefined && { error }) });
    this.noteParts(run, outcome, retryInMs !== undefined);
    if (outcome === 'done') this.resolve(run);
    if (retryInMs !== undefined) this.facts.orders.push({ ...next, dueMs: atMs + retryInMs });
  }

  /** A success resolves the earlier attempts of its tick. A triggered one also resolves the latest tick before it. */
  private resolve(success: RunNote): void {
    const { facts } = this;
    if (success.attempt === 1 && !isTriggered(success)) return;
    const latestMs = isTriggered(success) ? latestTickOf(facts.runs, success.tickMs) : undefined;
    facts.runs = facts.runs.map((run) => {
      const isOpen = run.outcome !== undefined && run.outcome !== 'done' && run.resolvedBy === undefined;
      const isCovered = run.tickMs === latestMs || firstAttemptId(run.id) === firstAttemptId(success.id);
      return isOpen && isCovered ? { ...run, resolvedBy: success.id } : run;
    });
  }

  private addLate(entry: Entry<'late'>): void {
    const { order, replica, outcome, error, beganMs, endedMs, retryInMs } = entry;
    const known = this.run(order.id);
    // its beginning was written down, and the answer lost
    if (known?.replica === replica) return this.end(endedMs, { ...entry, type: 'end', id: order.id });
    if (outcome === 'running' || (known && known.outcome !== 'missed')) return;
    const { facts } = this;
    facts.runs = facts.runs.filter((run) => run !== known);
    facts.orders = facts.orders.filter(({ id }) => id !== order.id);
    this.keep({ ...order, replica, beganMs, endedMs, outcome, ...(error !== undefined && { error }) });
    if (order.cause === 'cron') this.accountTick(order.tickMs);
    if (retryInMs !== undefined) facts.orders.push({ ...nextAttempt(order), dueMs: endedMs + retryInMs });
  }

  private bury(atMs: number, { id, by, retryInMs }: Entry<'died'>): void {
    const run = this.run(id);
    if (!run || run.outcome !== undefined) return;
    const error = `Its replica stopped sending heartbeats (detected by ${nameOf(by)}).`;
    this.replace(run, { ...run, endedMs: atMs, outcome: 'died', error, foundBy: by });
    this.noteParts(run, 'died', retryInMs !== undefined);
    if (retryInMs !== undefined) this.facts.orders.push({ ...nextAttempt(run), dueMs: atMs + retryInMs });
  }

  private miss(atMs: number, entry: Entry<'missed'>): void {
    const { fromMs, toMs, nextMs, runs, lost, latestMs, by } = entry;
    const { facts } = this;
    // of several who find it the first one counts
    if (fromMs !== facts.accountedMs || facts.paused || !facts.plan) return;
    facts.nextMs = undefined;
    this.account(toMs, nextMs);
    const { job } = facts.plan;
    for (const tickMs of runs) {
      const order: Order = { id: runId(job, tickMs), tickMs, cause: 'misfire', attempt: 1 };
      if (!this.run(order.id) && !this.order(order.id)) facts.orders.push({ ...order, dueMs: atMs });
    }
    const id = runId(job, latestMs);
    if (lost === 0 || this.run(id)) return;
    const error = missedText(entry);
    const note = {
      id,
      tickMs: latestMs,
      cause: 'cron',
      attempt: 1,
      replica: '',
      foundBy: by,
      error,
    } as const;
    this.keep({ ...note, beganMs: atMs, endedMs: atMs, outcome: 'missed' });
  }

  private ask(atMs: number, { order, nextMs }: Entry<'order'>): void {
    const { facts } = this;
    if (this.run(order.id) || this.order(order.id)) return;
    if (order.cause === 'manual') {
      const isTwice = ({ cause, tickMs }: Order): boolean =>
        cause === 'manual' && Math.abs(order.tickMs - tickMs) < DOUBLE_CLICK_MS;
      if (facts.orders.some(({ cause }) => cause === 'manual') || facts.runs.some(isTwice)) return;
    } else {
      if (facts.paused) return;
      this.accountTick(order.tickMs, nextMs);
      for (const older of facts.orders)
        if (older.cause === order.cause) this.leaveOut(atMs, older, SUPERSEDED);
    }
    facts.orders.push({ ...order, dueMs: atMs });
  }

  private drop(atMs: number, { id, why, replica }: Entry<'drop'>): void {
    const order = this.order(id);
    if (order) this.leaveOut(atMs, order, why, replica);
  }

  /** What was due meanwhile is not made up for. */
  private resume(atMs: number): void {
    const { facts } = this;
    if (!facts.paused) return;
    facts.paused = undefined;
    facts.nextMs = undefined;
    this.account(atMs);
    facts.orders = facts.orders.filter(({ cause, dueMs }) => cause === 'manual' || dueMs > atMs);
  }

  private cancel(atMs: number, { id, by }: Entry<'cancel'>): void {
    const run = this.run(id);
    const order = this.order(id);
    if (order) this.leaveOut(atMs, order, `${by} cancelled it.`);
    else if (run && run.outcome === undefined) this.change(run, { cancelledBy: by });
  }

  private leaveOut(atMs: number, order: DueOrder, error: string, replica = ''): void {
    const { facts } = this;
    facts.orders = facts.orders.filter((one) => one !== order);
    const { dueMs: _, ...rest } = order;
    this.keep({ ...rest, replica, beganMs: atMs, endedMs: atMs, outcome: 'skipped', error });
  }

  private accountTick(tickMs: number, nextMs?: number): void {
    if (this.facts.nextMs === undefined) this.deferAudit(tickMs - 1);
    this.account(tickMs, nextMs);
  }

  private deferAudit(untilMs: number): void {
    const { facts, cursorMs: afterMs } = this;
    if (!facts.plan?.isOncePerTick || facts.paused || (facts.nextMs ?? afterMs) > untilMs) return;
    facts.unaudited = [...(facts.unaudited ?? []), { afterMs, untilMs }].slice(-MAX_UNAUDITED);
  }

  /** Past a tick that nobody has begun only when that is known to be missed, or when not every tick has a run anyway. */
  private account(atMs: number, nextMs?: number): void {
    const { facts } = this;
    const isNext = !facts.plan?.isOncePerTick || atMs <= (facts.nextMs ?? Infinity);
    if (atMs < facts.accountedMs || !isNext) return;
    facts.accountedMs = atMs;
    facts.nextMs = nextMs;
  }

  private change(run: RunNote, changes: Partial<RunNote>): void {
    this.replace(run, { ...run, ...changes });
  }

  private replace(old: RunNote, run: RunNote): void {
    this.facts.runs = this.facts.runs.map((one) => (one === old ? run : one));
    this.trim();
  }

  private noteParts({ tickMs, shards }: RunNote, outcome: JobOutcome, isRepeated: boolean): void {
    if (!shards) return;
    const [of, mask] = shards;
    const { facts } = this;
    const known = facts.parts.find((parts) => parts.tickMs === tickMs);
    const before = known ?? { tickMs, of, done: '0', failed: false };
    const isDone = outcome === 'done';
    const done = isDone ? (BigInt(`0x${before.done}`) | BigInt(`0x${mask}`)).toString(16) : before.done;
    const parts = { ...before, done, failed: before.failed || !(isDone || isRepeated) };
    facts.parts = [...facts.parts.filter((one) => one !== known), parts].slice(-LAST_PARTS);
  }

  /** A run that is told late has its place before those that began after it. */
  private keep(run: RunNote): void {
    const { runs } = this.facts;
    const before = runs.findLastIndex(({ beganMs }) => beganMs <= run.beganMs);
    runs.splice(before + 1, 0, run);
    this.trim();
  }

  /** The last ones, whatever came of them, and failures for longer. */
  private trim(): void {
    const { runs } = this.facts;
    const ended = runs.filter(({ outcome }) => outcome !== undefined);
    const failures = ended.filter(({ outcome }) => outcome !== 'done' && outcome !== 'skipped');
    const kept = new Set([...ended.slice(-LAST_RUNS), ...failures.slice(-LAST_FAILURES)]);
    this.facts.runs = runs.filter((one) => one.outcome === undefined || kept.has(one));
  }
}

/** Whether somebody who has the lock of the tick may run it again. */
function isOver({ outcome, replica, endedMs = 0 }: RunNote, byReplica: string, atMs: number): boolean {
  if (outcome === undefined) return replica !== byReplica;
  if (outcome === 'missed' || outcome === 'skipped') return false;
  // a lock that was lost too early does not bring a second run
  return outcome === 'died' || atMs - endedMs >= SHORTEST_MEMORY_MS;
}

export function missedText({ lost, firstMs, isPartial }: MissedTicks): string {
  if (lost === 1) return 'No replica ran it.';
  const others = lost === 2 ? 'the one' : `${isPartial ? 'at least' : 'the'} ${lost - 1} ticks`;
  const since = firstMs === undefined ? '' : `, starting at ${dateOf(firstMs)}`;
  return `No replica ran it or ${others} before it${since}.`;
}

function dateOf(ms: number): string {
  return new Date(ms).toISOString().replace('.000', '');
}

/** What a run is called by everybody: the same tick has the same name on all replicas. */
export function runId(job: string, tickMs: number, attempt = 1, part = ''): string {
  return `${job}@${dateOf(tickMs)}${attempt > 1 ? `#${attempt}` : ''}${part && `~${part}`}`;
}

export function firstAttemptId(id: string): string {
  return id.replace(/#\d+$/, '');
}

/** Whether it is an attempt of a run started with `trigger`, which belongs to no scheduled tick. */
export function isTriggered({ id }: Order): boolean {
  return firstAttemptId(id).endsWith('~manual');
}

/** The latest scheduled tick with a record, up to a time; -Infinity if there is none. */
export function latestTickOf(runs: readonly RunNote[], untilMs: number): number {
  const scheduled = runs.filter((run) => !isTriggered(run) && run.error !== NOT_DUE && run.tickMs <= untilMs);
  return Math.max(...scheduled.map(({ tickMs }) => tickMs));
}

export function nextAttempt({ id, tickMs, attempt }: Order): Order {
  const next = attempt + 1;
  return {
    id: `${firstAttemptId(id)}#${next}`,
    tickMs,
    cause: 'retry' satisfies JobCause,
    attempt: next,
  };
}

/** The name of a replica without the part that is made up for each start. */
export function nameOf(replica: string): string {
  return replica.replace(/~[^~]*$/, '');
}
