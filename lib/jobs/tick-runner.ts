import { BackendError } from '../spi/backend-error.js';
import { identityOf } from '../core/owner.js';
import { isInScopeOf } from '../core/context.js';
import { errorMessage, LockTimeoutError, LockUnavailableError, quote } from '../common/errors.js';
import type { HeldLease, Lease } from '../core/lease/lease.js';
import { pause } from '../common/timeouts.js';
import { withTimeLimit } from '../nest/invocation/at-most.js';
import type { ClaimedRun } from '../nest/invocation/background-work.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import type { ScheduledCall } from '../nest/internals/schedule.js';
import type { CronTicks } from './cron-ticks.js';
import type { JobBook } from './job-book.js';
import type { Order, JobPlan } from './records/job-entry.js';
import type { TickSettings } from './tick-settings.js';
import { wallNowMs } from './wall-clock.js';

/** One call of a job that runs once per tick. */
export interface TickCall extends ScheduledCall {
  readonly schedule: Extract<ScheduledCall['schedule'], { kind: 'cron' }>;
  readonly settings: TickSettings;
  readonly body: (lease: Lease) => unknown;
  /** Whether a run waits for the one before it because nothing else was said. */
  readonly waitsByDefault: boolean;
  /** When somebody asked for this run, which need not be that of the latest tick. */
  readonly order?: Order;
  /** The schedule that the tick was computed from. */
  readonly source?: JobPlan | undefined;
}

interface TickRun extends ClaimedRun {
  readonly job: string;
}

/** A claim whose call failed is repeated for so long: a tick is not lost because the server has a bad second. */
const PATIENCE_MS = 10_000;
const FIRST_BACKOFF_MS = 100;
const CLOSING = 'the application is closing';
/** Runs of others that one process watches at a time; further ones are left to other replicas. */
const MOST_WATCHED = 1_000;
/** Runs of one job that wait in one process: so many are told of, and so many there may be. */
const MANY_WAITING = 3;
const MOST_WAITING = 10;

/** What a claim came to, other than the lease. */
type Refused = { readonly why: string; readonly runsForMs?: number | undefined };

/**
 * Runs each tick of a cron job on one replica. The claim is a lock on (job, nominal tick), taken in one step and kept
 * for `keep` after that, however short the run.
 *
 * Why nobody runs it twice: let all clocks be within S of the true time, and L = keep / 2 the latest that a run may be
 * by its own clock. Whoever runs the tick T has its claim between T − S (its clock is ahead) and T + S + L (behind, and
 * late), by the true time; that is looked at after the grant, so a slow server changes nothing. The first claim keeps the
 * key until T − S + keep at least. A second one would need T − S + keep < T + S + L, that is keep / 2 < 2 S. So clocks
 * may be up to keep / 2 apart.
 */
export class TickRunner {
  private watched = 0;
  /** What runs here, by its claims. */
  private readonly running = new Map<HeldLease, TickRun>();
  /** Jobs whose runs pile up, of which that was said. */
  private readonly piling = new Set<string>();

  constructor(
    private readonly runner: GuardRunner,
    private readonly times: CronTicks,
    private readonly book: JobBook,
  ) {}

  /** The run that was claimed here, and that the caller is part of. */
  get runAroundCaller(): TickRun | undefined {
    for (const [lease, run] of this.running) if (isInScopeOf(lease)) return run;
    return undefined;
  }

  /** Resolves when the tick has been run here, or need not be. */
  async run(call: TickCall): Promise<unknown> {
    const { site, schedule, settings } = call;
    const { work, grantsAll } = this.runner;
    const claimed = this.claimAround(settings.job);
    if (claimed) return call.body(claimed);
    const order = this.book.orderOf(settings.job);
    if (order) return this.runOrder(call, order);
    const fired = this.book.takeFired(settings.job);
    // `cron` fires at once for a tick that it has just missed, also while Nest is registering the jobs
    if (!grantsAll && !this.times.hasJobs(site)) await Promise.resolve();
    const refusal = work.refusal(call);
    const nowMs = wallNowMs();
    const tickMs = grantsAll
      ? nowMs
      : (fired?.tickMs ?? this.times.latest(schedule, site, nowMs, settings.latestMs));
    const source = fired?.source ?? this.book.jobs.get(settings.job)?.plan;
    if (refusal !== undefined) return this.skip(call, tickMs, refusal);
    if (tickMs === undefined)
      return this.skip(call, tickMs, `no tick was due within the last ${settings.latestMs} ms`);
    if (this.isPiledUp(call))
      return this.skip(call, tickMs, `${MOST_WAITING} of its runs are already waiting in this process`);
    return work.run(async () => {
      const objection = await this.book.objection(settings.job, tickMs, source);
      if (objection !== undefined) return this.skip(call, tickMs, objection);
      const backMs = this.book.standBackMs(settings.job);
      if (backMs > 0) await pause(this.runner.clock, backMs, work.closing);
      return this.attempt({ ...call, source }, tickMs);
    });
  }

  /** Late or not, and while the application is not closing yet: nobody else will do it. */
  private runOrder(call: TickCall, order: Order): Promise<unknown> {
    const { formerJob: _, ...rest } = call.settings;
    const asked = { ...call, order, settings: { ...rest, latestMs: Infinity } };
    return this.runner.work.run(() => this.attempt(asked, order.tickMs));
  }

  /** A run that is late now and then is made up for; a job that always takes longer than its interval never is. */
  private isPiledUp({ settings: { job }, site, waitsByDefault }: TickCall): boolean {
    if (!waitsByDefault) return false;
    const runs = [...this.running.values()].filter((run) => run.job === job && run.isWaiting);
    if (runs.length === 0) this.piling.delete(job);
    if (runs.length < MANY_WAITING) return false;
    if (!this.piling.has(job)) {
      this.piling.add(job);
      this.runner.warn(
        `${runs.length} runs of ${site} are waiting for their lock, because a run takes longer than the interval between ticks. While ${MOST_WAITING} are waiting, this process skips further ticks. Set { wait: 0, onBusy: 'skip' } on @Locked to skip every tick during a run, or wait: Infinity to skip none.`,
      );
    }
    return runs.length >= MOST_WAITING;
  }

  private async attempt(call: TickCall, tickMs: number): Promise<unknown> {
    const claim = await this.claim(call, tickMs).catch((error: unknown): Refused => {
      const isToldLater = !call.order && this.book.tellsLater(call.settings.job);
      if (!(error instanceof LockUnavailableError) || !isToldLater) throw error;
      return { why: error.message };
    });
    if (!('why' in claim)) return this.work(call, claim, tickMs);
    if (call.settings.retries && claim.runsForMs !== undefined)
      void this.watch(call, tickMs, claim.runsForMs);
    return this.skip(call, tickMs, claim.why);
  }

  /** An override that runs once per tick may call what does so, too: that is a part of its run. */
  private claimAround(job: string): HeldLease | undefined {
    for (const [lease, run] of this.running) if (run.job === job && isInScopeOf(lease)) return lease;
    return undefined;
  }

  /**
   * One try; repeated as long as the server does not say yes or no. One that was sent before the application began to close
   * may have turned the others away, who do not ask again: so its tick is run here still.
   */
  private async claim(call: TickCall, tickMs: number): Promise<HeldLease | Refused> {
    const { clock, identity, work } = this.runner;
    const { settings } = call;
    const key = keyOf(settings.job, tickMs, call.order);
    const giveUpMs = clock.now() + Math.min(PATIENCE_MS, timeLeft(call, tickMs));
    let mayHaveLeftOne = false;
    let isLast = false;
    for (let backoffMs = FIRST_BACKOFF_MS; ; backoffMs *= 2) {
      try {
        const options = {
          wait: 0,
          ttl: settings.ttlMs,
          pattern: `tick:${settings.job}`,
          mode: settings.isShared ? 'shared' : 'exclusive',
        } as const;
        const keyAgeMs = Math.max(0, wallNowMs() - tickMs);
        const lease = await this.runner.contest(key, options, identity, undefined, undefined, keyAgeMs);
        return await this.inTime(lease, call, tickMs);
      } catch (error) {
        const isOver = isLast || clock.now() >= giveUpMs;
        if (error instanceof LockTimeoutError) {
          // what a lost claim of ours left behind is being cleaned up
          const isOurs = error.holder !== undefined && identityOf(error.holder) === identity;
          if (!(mayHaveLeftOne && isOurs) || isOver) return this.refusedBy(error, settings);
        } else if (!(error instanceof LockUnavailableError) || isOver) {
          throw error;
        } else {
          mayHaveLeftOne ||= !isDenied(error);
        }
      }
      const end = mayHaveLeftOne ? work.over : work.closing;
      const leftMs = giveUpMs - clock.now();
      isLast = leftMs <= backoffMs;
      await pause(clock, this.runner.spread(Math.min(backoffMs, leftMs)), end);
      if (end.aborted) return { why: CLOSING };
    }
  }

  /** The grant may have taken its time. */
  private async inTime(
    lease: HeldLease,
    { settings }: TickCall,
    tickMs: number,
  ): Promise<HeldLease | Refused> {
    const lateMs = wallNowMs() - tickMs;
    const isOver = this.runner.work.over.aborted;
    if (lateMs <= settings.latestMs && !isOver) return lease;
    await lease[Symbol.asyncDispose]();
    return { why: isOver ? CLOSING : `it is ${lateMs} ms late` };
  }

  /** A lease that has longer to live than any that is renewed belongs to a run that has ended. */
  private refusedBy({ holder, expiresInMs }: LockTimeoutError, { ttlMs, retries }: TickSettings): Refused {
    const who = holder === undefined ? 'another replica' : identityOf(holder);
    const { lockDelayMs = 0 } = this.runner.traits;
    const isDone = expiresInMs !== undefined && expiresInMs > ttlMs + lockDelayMs;
    if (!retries || isDone) return { why: `it has been run by ${who}` };
    return { why: `it is being run by ${who}`, runsForMs: expiresInMs ?? ttlMs };
  }

  /** When the application ends before the work has, the claim is given back as it is: kept for at most once, else free. */
  private async work(call: TickCall, lease: HeldLease, tickMs: number): Promise<unknown> {
    const { job, atMostMs, keepMs, ttlMs, retries, isShared } = call.settings;
    const body = this.underFormerName(call, tickMs, lease);
    this.running.set(lease, { job, isWaiting: false });
    try {
      if (!retries) lease.lingerFor(keepMs);
      const run = async (): Promise<unknown> => {
        lease.assertFresh();
        const work = (): Promise<unknown> => this.runner.within(lease, body);
        return withTimeLimit(this.runner, lease, atMostMs, call.site, work, this.book.cancelled);
      };
      // by a former name it is part of a run already
      if (isShared) return await run();
      const begun = await this.book.runTick(job, { tickMs, source: call.source, isClaimed: true }, run);
      if ('why' in begun) return this.skip(call, tickMs, begun.why);
      // the claim is to be kept for its ttl anyway, and the record says that the run has ended
      if (begun.isNoted && ttlMs === keepMs && !lease.leftWorkOut) lease.leaveBehind();
      return begun.result;
    } finally {
      this.running.delete(lease);
      if (!lease.leftWorkOut) lease.lingerFor(keepMs);
      await lease[Symbol.asyncDispose]();
    }
  }

  /**
   * A job with a former name claims its tick by that as well, so that replicas of the first release leave it out. Shared,
   * because those of this one may have that name for another job.
   */
  private underFormerName(call: TickCall, tickMs: number, lease: HeldLease): TickCall['body'] {
    const { body, settings } = call;
    const { formerJob: job, ...rest } = settings;
    if (job === undefined || !this.runner.traits.modes.includes('shared')) return body;
    const former: TickCall = {
      ...call,
      settings: { ...rest, job, isShared: true, atMostMs: undefined },
      body: () => this.runner.within(lease, body),
    };
    return () => this.attempt(former, tickMs);
  }

  /** Somebody else runs the tick: waits until that has ended well, and takes over when it has not. */
  private async watch(call: TickCall, tickMs: number, runsForMs: number): Promise<void> {
    if (this.watched >= MOST_WATCHED) return;
    this.watched++;
    const { clock, work } = this.runner;
    const key = keyOf(call.settings.job, tickMs);
    const longestGraceMs = Math.max(FIRST_BACKOFF_MS, call.settings.ttlMs / 10);
    try {
      for (let leftMs = runsForMs; ;) {
        // all who watch know the same end of the lease
        const graceMs = Math.min(longestGraceMs, timeLeft(call, tickMs) - leftMs);
        if (graceMs <= 0) return;
        await pause(clock, leftMs + this.runner.spread(graceMs), work.closing);
        if (work.closing.aborted || timeLeft(call, tickMs) < 0) return;
        const refused = await work.run(async () => {
          const claim = await this.claim(call, tickMs);
          if ('why' in claim) return claim;
          this.runner.warn(
            `${call.site} is run again (${quote(key)}): the replica that ran it stopped renewing its lease.`,
          );
          await this.work(call, claim, tickMs);
          return undefined;
        });
        if (refused?.runsForMs === undefined) return;
        leftMs = refused.runsForMs;
      }
    } catch (error) {
      // nobody waits for this run
      this.runner.warn(`${call.site} (${quote(key)}) failed: ${errorMessage(error)}`);
    } finally {
      this.watched--;
    }
  }

  private skip({ site, settings }: TickCall, tickMs: number | undefined, why: string): undefined {
    return this.runner.skip(site, keyOf(settings.job, tickMs), why);
  }
}

/** How long from now on a run of the tick may begin. */
function timeLeft({ settings }: TickCall, tickMs: number): number {
  return tickMs + settings.latestMs - wallNowMs();
}

/** Whether the server was never asked, or refused: only then nothing can be left there. */
function isDenied({ cause }: Error): boolean {
  return cause instanceof BackendError && cause.certainty === 'denied';
}

/**
 * The tick as a date without milliseconds, for people who list the locks. What is run beside the tick itself has a lock of its
 * own: a later attempt, a run by hand, and one that waited for another job. A tick that is made up for has that of the tick.
 */
export function keyOf(
  job: string,
  tickMs: number | undefined,
  order?: Pick<Order, 'attempt' | 'cause'>,
): string {
  const tick = tickMs === undefined ? '' : `:${new Date(tickMs).toISOString().replace('.000', '')}`;
  const { attempt = 1, cause } = order ?? {};
  const own = cause === 'manual' || cause === 'after' ? `/${cause}` : '';
  return `tick:${job}${tick}${attempt > 1 ? `/${attempt}` : own}`;
}
