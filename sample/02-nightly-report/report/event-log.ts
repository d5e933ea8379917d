/** A leadership change or a job run on one replica. */
export type ReplicaEvent =
  | { readonly type: 'elected' | 'deposed'; readonly term: string; readonly atMs: number }
  | {
      readonly type: 'ran';
      readonly job: Job;
      /** Scheduled time of the run, in Unix seconds. */
      readonly tick: number;
      /** Shards processed by the run, with their fencing tokens. Empty unless the job is sharded. */
      readonly shards: readonly { readonly index: number; readonly fence: string }[];
      readonly atMs: number;
    };

export type Job = 'leader-only' | 'locked' | 'once-per-tick' | 'sharded';

/** Receives the events of a replica. */
export abstract class EventLog {
  abstract write(event: ReplicaEvent): void;
}

/** Reads a monotonic clock shared by all processes on this machine. */
export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}
