import { evictOldest } from '../../../common/collections/evict-oldest.js';
import type { JobDefinition } from '../../definitions/job-definition.js';
import { isStillStopped, isWithinStops, type TimerStop } from '../../definitions/timer-stop.js';
import { announcedStops, stopsLabel } from '../announced-stops.js';
import type { RunRecorder } from '../run-recorder.js';
import { latestTickOf } from '../state/job-state.js';

/** A tick is audited soon after its grace period, so the other instances need only the latest stops. */
const MAX_ANNOUNCED_STOPS = 10;
const MAX_PEERS = 1_000;

/** The timer that another instance has for a job, as last announced. */
interface PeerTimer {
  readonly sinceMs: number;
  readonly stops: readonly TimerStop[];
  /** Set once its instance is gone and another one runs the timer. Until then, its ticks stay due. */
  untilMs?: number;
}

/**
 * Decides which ticks are not due because of stopped timers: those at which every instance with the job had stopped
 * its timer. The instances list their stops in their heartbeats.
 */
export class StoppedTimers {
  /** By instance. Only kept for the jobs whose timer has been stopped here. */
  private readonly peers = new WeakMap<JobDefinition, Map<string, PeerTimer>>();

  constructor(private readonly recorder: RunRecorder) {}

  /** Call before a heartbeat, but not during shutdown, when the scheduler stops every timer. */
  announce(jobs: readonly JobDefinition[]): void {
    const labels = jobs.flatMap((job) => {
      const stops = job.stops().slice(-MAX_ANNOUNCED_STOPS);
      return stops.length > 0 ? stopsLabel(job.name) + JSON.stringify(stops) : [];
    });
    this.recorder.membership.setLabels(labels, 'stops');
  }

  /** Call after a heartbeat. */
  observe(jobs: readonly JobDefinition[]): void {
    for (const job of jobs) if (job.stops().length > 0) this.observePeers(job);
  }

  isExcused(job: JobDefinition, tickMs: number): boolean {
    // only an `initialDelay`, which excuses a tick whatever the other instances do, lies outside of the stops
    if (job.wasStopped(tickMs) && !isWithinStops(job.stops(), tickMs)) return true;
    if (!job.wasStopped(tickMs) && !this.continuesStop(job)) return false;
    const wasRunning = ({ sinceMs, untilMs = Infinity, stops }: PeerTimer): boolean =>
      sinceMs <= tickMs && tickMs <= untilMs && !isWithinStops(stops, tickMs);
    return ![...(this.peers.get(job)?.values() ?? [])].some(wasRunning);
  }

  /**
   * Whether the timer is stopped here, and the latest accounted tick was excused too. The job then stays stopped
   * across the restart of its instances.
   */
  private continuesStop(job: JobDefinition): boolean {
    if (!isStillStopped(job.stops())) return false;
    const { logs, schedules } = this.recorder;
    const { data, cursorMs } = logs.job(job.name);
    const latestMs = latestTickOf(data.runs, Infinity);
    return latestMs === -Infinity || (schedules.timeline(job)(latestMs) ?? Infinity) <= cursorMs;
  }

  private observePeers(job: JobDefinition): void {
    const { logs, replica: own } = this.recorder;
    const { replicas, nowMs } = logs;
    const peers = this.peers.getOrInsertComputed(job, () => new Map<string, PeerTimer>());
    const live = new Set(replicas.withJob(job.name, nowMs));
    let isRunning = job.isStarted();
    for (const { replica, sinceMs = 0 } of replicas.all) {
      if (replica === own || !live.has(replica)) continue;
      const stops = announcedStops(job.name, replicas, replica);
      peers.set(replica, { sinceMs, stops });
      isRunning ||= !isStillStopped(stops);
    }
    for (const [replica, peer] of peers) {
      if (live.has(replica)) continue;
      if (isStillStopped(peer.stops)) peers.delete(replica);
      else if (isRunning) peer.untilMs ??= nowMs;
    }
    evictOldest(peers, MAX_PEERS);
  }
}
