/**
 * Under `@Locked`, `@LeaderOnly` and `@Sharded`, a tick has no lock of its own. Only the record of its start keeps
 * another instance from repeating it, so the tick waits here until the server has confirmed that record.
 */
import { CombinedSignal } from '../../common/async/abort.js';
import { backoffMs, withJitter } from '../../common/time/backoff.js';
import { pause } from '../../common/time/timeouts.js';
import type { Refusal } from '../../nest/methods/job-tracker.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { MAX_LATENESS_MS } from '../rules/misfire-rule.js';
import type { JobLogClient } from './job-log-client.js';
import { MAX_WRITE_DELAY_MS } from './job-log-store.js';
import type { RunStart, StartedRun } from './run-journal.js';
import type { StoredRun } from './state/job-data.js';
import { coversMissedTick, explain, reasonOf, SHARDS_HAVE_RUN } from './state/run-reasons.js';
import { startedShards } from './state/shard-progress.js';
import { parseMask } from '../definitions/shard-mask.js';

const BACKOFF = { initialMs: 100, maxMs: 1_000 };

export const UNCONFIRMED = explain('not-started', 'The lock server did not confirm its start in time.');

/** A tick that waits for its confirmation. */
interface PendingClaim {
  readonly tickMs: number;
  readonly outcome: Promise<unknown>;
}

export class RecordClaims {
  /** By job, oldest first. */
  private readonly pending = new Map<string, readonly PendingClaim[]>();
  /** The runs that gave up waiting, by job and run id, each with the time until which its write may still arrive. */
  private readonly abandoned = new Map<string, Map<string, number>>();

  constructor(
    private readonly context: RuntimeContext,
    private readonly logs: JobLogClient,
    private readonly replica: string,
    private readonly report: (job: string, run: StoredRun) => void,
  ) {}

  /** The job's oldest tick that may still start; Infinity if there is none. */
  oldestMs(job: string): number {
    return this.pending.get(job)?.[0]?.tickMs ?? Infinity;
  }

  /**
   * Repeats the failed write of a tick's start until the server responds, and returns the result. The ticks of one job
   * take turns, so only the oldest one sends requests.
   *
   * @param write resolves with undefined if it has failed
   * @returns undefined if the tick has lost its permission to run, or is too late
   */
  async confirm(
    { job: { name }, tickMs, signals = [] }: RunStart,
    write: () => Promise<StartedRun | Refusal | undefined>,
  ): Promise<StartedRun | Refusal | undefined> {
    const { clock, shutdown } = this.context;
    const end = new CombinedSignal([...signals, shutdown.drained]);
    const deadlineMs = clock.now() + MAX_LATENESS_MS;
    const earlier = this.pending.get(name) ?? [];
    const repeat = async (): ReturnType<typeof write> => {
      await (earlier.at(-1)?.outcome ?? pause(clock, BACKOFF.initialMs, end.signal));
      for (let retries = 1; !end.signal.aborted && clock.now() < deadlineMs; retries++) {
        const outcome = await write();
        if (outcome) return outcome;
        await pause(clock, withJitter(backoffMs(BACKOFF, retries)), end.signal);
      }
      return undefined;
    };
    const claim = { tickMs, outcome: repeat() };
    this.pending.set(name, [...earlier, claim]);
    try {
      return await claim.outcome;
    } finally {
      end.end();
      const rest = this.pending.get(name)?.filter((other) => other !== claim) ?? [];
      if (rest.length > 0) this.pending.set(name, rest);
      else this.pending.delete(name);
    }
  }

  /** Remembers a run that will not start, although its record may have arrived or may still do so. */
  abandon(job: string, id: string): void {
    const ids = this.abandoned.get(job) ?? new Map<string, number>();
    this.abandoned.set(job, ids.set(id, this.context.clock.now() + MAX_WRITE_DELAY_MS));
  }

  /** Forgets an abandoned run, because it is being started again. */
  resume(job: string, id: string): void {
    this.abandoned.get(job)?.delete(id);
  }

  /**
   * Reports the abandoned runs whose record has reached the server after all. The check for missed ticks sees that
   * record and assumes that the tick has run, so nothing else would report them. Call it after reading the job's log.
   */
  async reportAbandoned(job: string): Promise<void> {
    const { logs, replica, context } = this;
    const ids = this.abandoned.get(job);
    for (const [id, untilMs] of ids ?? []) {
      const closed = await this.close(job, id);
      const { runs } = logs.job(job).data;
      // The history keeps only the latest finished runs, so ending an old record can remove it at once.
      const run = logs.job(job).run(id) ?? closed;
      if (run || untilMs <= context.clock.now()) ids?.delete(id);
      // There is nothing to report without a record, or if another instance has reported it as crashed or missed.
      if (!run || run.foundBy || runs.some((one) => hasReported(one, run))) continue;
      // The tick ran nowhere if this instance has ended its record as missed. The same holds if the record is that of
      // another instance, which skipped the tick because it found the job's lock held.
      const isLost = run.replica === replica ? run.outcome === 'missed' : reasonOf(run) === 'guard';
      if (isLost) this.report(job, { ...run, outcome: 'missed', ...UNCONFIRMED });
    }
    if (ids?.size === 0) this.abandoned.delete(job);
  }

  /**
   * Ends the record of an abandoned start as missed or skipped, and returns the ended record. Returns undefined if the
   * log has no open record of this instance with that id.
   */
  private async close(job: string, id: string): Promise<StoredRun | undefined> {
    const { logs, replica } = this;
    const state = logs.job(job);
    const run = state.run(id);
    if (run?.replica !== replica || run.outcome !== undefined) return undefined;
    // Nothing was missed if other runs have started all of its shards.
    const hasRun =
      run.shards && (parseMask(run.shards[1]) & ~startedShards(state.data, run.tickMs, run)) === 0n;
    const ending = hasRun
      ? ({ outcome: 'skipped', ...SHARDS_HAVE_RUN } as const)
      : ({ outcome: 'missed', ...UNCONFIRMED, missedSinceMs: run.tickMs } as const);
    await logs.add(job, { type: 'end', id, replica, ...ending });
    return { ...run, ...ending };
  }
}

function hasReported(report: StoredRun, run: StoredRun): boolean {
  return report !== run && coversMissedTick(report, run.tickMs) && !report.exceptTicks?.includes(run.tickMs);
}
