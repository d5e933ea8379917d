import type { ReplicaEvent } from '../report/event-log.js';

/** Handle to a running application instance. */
export interface Replica {
  readonly name: string;
  resign(): unknown;
  /** Kills or partitions the replica without warning. */
  injectFault(): unknown;
}

/** A set of replicas, in one process or in several. */
export interface Cluster {
  readonly title: string;
  /** Describes the effect of `injectFault`, for the output. */
  readonly fault: string;
  readonly replicas: readonly Replica[];
}

/** Events from all replicas, in the order received. */
export type History = (ReplicaEvent & { readonly replica: string })[];
