import type { JobDefinition } from '../../definitions/job-definition.js';
import { wallNowMs } from '../../wall-clock.js';
import { UNLISTED } from '../job-log-store.js';
import type { RunRecorder } from '../run-recorder.js';
import { replicaName } from '../state/run-id.js';
import { foreignLeaderText, type ForeignLeader } from '../state/run-reasons.js';
import { SETTLE_MS } from './missed-ticks.js';
import type { SupervisorHost } from './supervisor-host.js';
import { groupMemberOf, type UnrecordedRuns } from './unrecorded-runs.js';
import { WarnOnce } from '../../../common/errors/warn-once.js';

/** How long the leader may lack a job before the warning, if it declares jobs that this instance does not have. */
const OTHER_APPLICATION_MS = 30_000;
/** The same for any other leader, which may be the previous release in a deployment that adds the job. */
const DEPLOYMENT_MS = 600_000;
/** How often the leader is read: while a live instance lacks a job, and otherwise. A leader may have no jobs at all. */
const SUSPECT_POLL_MS = 15_000;
const IDLE_POLL_MS = DEPLOYMENT_MS / 2;
const MAX_COMPARED_JOBS = 10;

interface Election {
  polledMs: number;
  /** Since when every poll has found a leader that lacks a job. */
  lackingSinceMs?: number | undefined;
}

/** The latest leader that did not have a job. */
interface Absence extends ForeignLeader {
  /** When it was first seen not to lead any more. */
  untilMs: number;
}

/**
 * Finds leader-only jobs that run nowhere, because instances with different jobs share their election group. It warns of
 * them, and knows the cause of their missed ticks.
 */
export class ForeignLeaderDetector {
  /** By the key of the leader lock. */
  private readonly elections = new Map<string, Election>();
  private readonly absences = new WeakMap<JobDefinition, Absence>();
  private readonly warned = new WarnOnce();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
  ) {}

  /** The leader that did not have the job, if one has led at or after the tick. */
  leaderWithout(job: JobDefinition, tickMs: number): ForeignLeader | undefined {
    const absence = this.absences.get(job);
    return absence && tickMs <= absence.untilMs
      ? { identity: absence.identity, group: absence.group }
      : undefined;
  }

  /** Call after each heartbeat. */
  async check(): Promise<void> {
    const { isStarting } = this.recorder.membership;
    const jobs = this.host.registry.all.filter(
      ({ election, plan }) => election !== undefined && plan.pattern !== 'once',
    );
    // A deployment can end the old leader before the timers of this instance have started.
    const isWaiting = (job: JobDefinition): boolean => (job.isStarted() ? !job.isMine() : isStarting);
    for (const [key = '', group] of Map.groupBy(jobs, ({ groupKey }) => groupKey)) {
      const waiting = group.filter(isWaiting);
      if (waiting.length > 0) await this.checkElection(key, waiting);
      else {
        this.elections.delete(key);
        for (const job of group) this.endAbsence(job);
      }
    }
  }

  private async checkElection(key: string, jobs: readonly JobDefinition[]): Promise<void> {
    const { logs, membership } = this.recorder;
    const { replicas, nowMs } = logs;
    const election = this.elections.getOrInsertComputed(key, () => ({ polledMs: nowMs - SUSPECT_POLL_MS }));
    if (nowMs - election.polledMs < this.pollIntervalOf(jobs)) return;
    election.polledMs = nowMs;
    const holder = (await this.host.inspect(key))?.holders.find(({ state }) => state === undefined);
    const leader = holder && groupMemberOf(holder.owner);
    // Instances can share an identity, so the leader is one of these. It can be this one until the timers have started.
    const isOwn = (one: string): boolean =>
      one === this.recorder.replica && jobs.every((job) => job.isStarted());
    const candidates = replicas.all
      .map(({ replica }) => replica)
      .filter((one) => replicaName(one) === leader && !isOwn(one));
    // a recordless instance runs its jobs without heartbeats
    const isKnown = leader !== undefined && (candidates.length > 0 || !this.unrecorded.mayHaveRecordless);
    // a leader that has crashed holds the lock for longer than it counts as live
    const lacking = jobs.filter(
      ({ name }) => isKnown && !replicas.withJob(name, 0).some((one) => candidates.includes(one)),
    );
    // a leader without heartbeats may only be starting or exiting, so one poll proves nothing
    const isCertain = candidates.length > 0 || election.lackingSinceMs !== undefined;
    election.lackingSinceMs = lacking.length > 0 ? (election.lackingSinceMs ?? nowMs) : undefined;
    for (const job of jobs)
      if (leader !== undefined && isCertain && lacking.includes(job))
        this.absences.set(job, { identity: leader, group: job.election ?? '', untilMs: Infinity });
      else this.endAbsence(job);
    const unreported = lacking.filter((job) => job.isStarted() && !this.warned.isSuppressed(job.name));
    const lackingMs = nowMs - (election.lackingSinceMs ?? nowMs);
    if (unreported.length === 0 || lackingMs < OTHER_APPLICATION_MS || !membership.isSettled) return;
    if (lackingMs < DEPLOYMENT_MS && !(await this.declaresOtherJobs(candidates))) return;
    for (const job of unreported) {
      const absence = this.absences.get(job);
      if (absence && this.warned.markIfNew(job.name))
        this.host.context.log.warn(`${job.name} runs on no instance: ${foreignLeaderText(absence)}`);
    }
  }

  /** The leader is read at each heartbeat while a tick is overdue, so that its report can name the cause. */
  private pollIntervalOf(jobs: readonly JobDefinition[]): number {
    const { logs, membership } = this.recorder;
    const { replicas, nowMs } = logs;
    const isOverdue = (job: JobDefinition): boolean => {
      const { nextMs = Infinity, paused } = logs.job(job.name).data;
      return !paused && job.isStarted() && nextMs <= nowMs - SETTLE_MS;
    };
    if (jobs.some(isOverdue)) return 0;
    const { live } = membership;
    return jobs.some(({ name }) => replicas.withJob(name, nowMs).length < live.length)
      ? SUSPECT_POLL_MS
      : IDLE_POLL_MS;
  }

  private endAbsence(job: JobDefinition): void {
    const absence = this.absences.get(job);
    if (absence?.untilMs === Infinity) absence.untilMs = wallNowMs();
  }

  /** Registered jobs do not count, because they may differ between the instances of one application. */
  private async declaresOtherJobs(instances: readonly string[]): Promise<boolean> {
    const { logs } = this.recorder;
    const names = instances
      .flatMap((replica) => logs.replicas.labelsOf(replica, ''))
      .filter((name) => !name.startsWith(UNLISTED) && !this.host.registry.get(name))
      .slice(0, MAX_COMPARED_JOBS);
    await logs.readJobs(names);
    return names.some((name) => {
      const { plan } = logs.job(name).data;
      return plan !== undefined && !plan.isRegistered;
    });
  }
}
