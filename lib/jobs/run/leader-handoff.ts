/**
 * Passes the ticks of leader-only jobs from a leader that shuts down or resigns to its successor.
 *
 * Such a leader starts no ticks, but holds its lock until its running calls have ended. It records in each job's log
 * where it has stopped, and the successor catches up the latest tick since then. It is claimed like any tick, so a late
 * timer cannot repeat it. A leader that crashes or loses its lock hands nothing off, and leaves its ticks to the
 * supervision.
 */
import { CombinedSignal, onceAborted } from '../../common/async/abort.js';
import { PollLoop } from '../../common/time/poll-loop.js';
import { settledWithin } from '../../common/time/timeouts.js';
import type { JobTerm, TermTicks } from '../../nest/methods/job-tracker.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { JobRegistry } from '../definitions/job-registry.js';
import { TAKEOVER_MS } from '../rules/handoff-rule.js';
import type { DueTick } from '../schedule/job-scheduler.js';
import { LeaderJobTicks, type HandoffHost } from './leader-job-ticks.js';

/** A stopping leader repeats its handoff this often, because a successor ignores one older than `TAKEOVER_MS`. */
const REPEAT_MS = TAKEOVER_MS / 3;
/** The longest time for which slow records delay the release of the leader lock. */
const MAX_WRITE_MS = 2_000;

export class LeaderHandoff {
  /** By job name, for the latest term of its group. */
  private readonly jobs = new Map<string, LeaderJobTicks>();

  constructor(
    private readonly host: HandoffHost,
    private readonly registry: JobRegistry,
  ) {}

  /**
   * Starts tracking the ticks of the group's jobs for a new term. Once the term ends or shutdown begins, the handoff is
   * written repeatedly, and a last time in `handOff`. Returns undefined if the group has no jobs.
   */
  beginTerm(term: JobTerm): TermTicks | undefined {
    const { clock, log, shutdown } = this.host.context;
    const jobs = this.registry.all.filter(({ groupKey }) => groupKey === term.key);
    if (jobs.length === 0) return undefined;
    const stopping = new CombinedSignal([term.signal, shutdown.closing]);
    const all = jobs.map((job) => {
      const ticks = new LeaderJobTicks(this.host, job, stopping.signal);
      this.jobs.set(job.name, ticks);
      return ticks;
    });
    // Records the handoff of each job while the leader lock is still held. Returns the delay until the next write.
    const write = async (): Promise<number> => {
      if (term.isHeld()) await Promise.all(all.map((ticks) => ticks.handOff()));
      return REPEAT_MS;
    };
    let needsWarning = jobs.length > 1;
    const repeat = (): Promise<number> => {
      // Nest delays the shutdown until a run of this group ends, which can take hours. The leader lock stays here until
      // then, so warn once that the group's other jobs run nowhere.
      if (needsWarning && shutdown.awaitedRuns.has(term.key)) {
        needsWarning = false;
        log.warn(heldUpWarning(jobs));
      }
      return write();
    };
    const loop = new PollLoop({ clock, poll: repeat });
    onceAborted(stopping.signal, () => loop.wakeWithin(REPEAT_MS));
    return {
      handOff: async () => {
        stopping.end();
        await settledWithin(clock, MAX_WRITE_MS, loop.close().then(write));
      },
    };
  }

  /**
   * Resolves with the reason why the leader must not claim this tick, such as that it is left to the next leader.
   * Returns undefined at once if the job is not leader-only.
   */
  refusalOf(job: JobDefinition, tick: DueTick): Promise<string | undefined> | undefined {
    if (tick.tickMs === undefined) return undefined;
    return this.jobs.get(job.name)?.refusalOf(tick.tickMs, tick.isResumed === true);
  }
}

function heldUpWarning(jobs: readonly JobDefinition[]): string {
  const names = jobs.map(({ name }) => name).join(', ');
  return `This instance keeps its leader lock while the shutdown waits for a waitForCompletion run. Until that run ends, no instance starts ticks of ${names}. Give the long job its own group, or set shutdownTimeout.`;
}
