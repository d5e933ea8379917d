import type { JobDefinition } from '../../definitions/job-definition.js';
import { UNLISTED } from '../job-log-store.js';
import type { RunRecorder } from '../run-recorder.js';
import { replicaName } from '../state/run-id.js';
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

/** Warns of leader-only jobs that run nowhere, because applications with different jobs share their election group. */
export class ForeignLeaderDetector {
  /** By the key of the leader lock. */
  private readonly elections = new Map<string, Election>();
  private readonly warned = new WarnOnce();

  constructor(
    private readonly host: SupervisorHost,
    private readonly recorder: RunRecorder,
    private readonly unrecorded: UnrecordedRuns,
  ) {}

  /** Call after each heartbeat. */
  async check(): Promise<void> {
    const jobs = this.host.registry.all.filter(
      (job) =>
        job.election !== undefined && job.plan.pattern !== 'once' && !this.warned.isSuppressed(job.name),
    );
    for (const key of new Set(jobs.flatMap(({ groupKey }) => groupKey ?? []))) {
      const waiting = jobs.filter((job) => job.groupKey === key && job.isStarted() && !job.isMine());
      if (waiting.length === 0) this.elections.delete(key);
      else await this.checkElection(key, waiting);
    }
  }

  private async checkElection(key: string, jobs: readonly JobDefinition[]): Promise<void> {
    const { logs, membership } = this.recorder;
    const { replicas, nowMs } = logs;
    const election = this.elections.getOrInsertComputed(key, () => ({ polledMs: nowMs - SUSPECT_POLL_MS }));
    const { live } = membership;
    const isSuspect = jobs.some(({ name }) => replicas.withJob(name, nowMs).length < live.length);
    if (nowMs - election.polledMs < (isSuspect ? SUSPECT_POLL_MS : IDLE_POLL_MS)) return;
    election.polledMs = nowMs;
    const holder = (await this.host.inspect(key))?.holders.find(({ state }) => state === undefined);
    const leader = holder && groupMemberOf(holder.owner);
    // instances can share an identity, so the leader is one of these
    const candidates = live.filter((one) => one !== this.recorder.replica && replicaName(one) === leader);
    // a recordless instance runs its jobs without heartbeats
    const isKnown = leader !== undefined && (candidates.length > 0 || !this.unrecorded.mayHaveRecordless);
    const lacking = jobs.filter(
      ({ name }) => isKnown && !replicas.withJob(name, nowMs).some((one) => candidates.includes(one)),
    );
    election.lackingSinceMs = lacking.length > 0 ? (election.lackingSinceMs ?? nowMs) : undefined;
    const lackingMs = nowMs - (election.lackingSinceMs ?? nowMs);
    if (lackingMs < OTHER_APPLICATION_MS || !membership.isSettled) return;
    if (lackingMs < DEPLOYMENT_MS && !(await this.declaresOtherJobs(candidates))) return;
    for (const job of lacking) {
      this.warned.markIfNew(job.name);
      this.host.context.log.warn(
        `${job.name} runs on no instance: ${leader} leads "${job.election}" and does not have this job. Unless a deployment is replacing that instance, two applications share the election; give each its own group name in @LeaderOnly, @OnElected and LeaderGuard. Or only some instances apply its schedule, as with a condition on a PM2 worker's ID; schedule it on all of them.`,
      );
    }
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
