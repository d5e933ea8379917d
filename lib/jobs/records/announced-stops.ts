/** Reads the timer stops that the instances list in their heartbeats. */
import { isStillStopped, type TimerStop } from '../definitions/timer-stop.js';
import type { ReplicaState } from './state/replica-state.js';

/** Listed among the jobs of an instance, followed by the times in which it had stopped the job's timer, as JSON. */
export function stopsLabel(job: string): string {
  return `~~stops:${JSON.stringify(job)}`;
}

export function announcedStops(job: string, replicas: ReplicaState, replica: string): readonly TimerStop[] {
  const [announced = '[]'] = replicas.labelsOf(replica, stopsLabel(job));
  return JSON.parse(announced) as TimerStop[];
}

/** False if no live instance has the job. */
export function isStoppedEverywhere(job: string, replicas: ReplicaState, nowMs: number): boolean {
  const live = replicas.withJob(job, nowMs);
  return live.length > 0 && live.every((replica) => isStillStopped(announcedStops(job, replicas, replica)));
}
