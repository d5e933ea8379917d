/** Handle to a running application instance. */
export interface Replica {
  readonly name: string;
  readonly url: string;
}

/** A fault to inject into a replica while it holds a lock. */
export interface Fault {
  readonly target: Replica;
  readonly description: string;
  inject(): unknown;
  /** Undoes a recoverable fault. Called after another replica has acquired the lock. */
  recover?(): unknown;
}

/** A set of replicas, in one process or in several. */
export interface Cluster {
  readonly title: string;
  readonly replicas: readonly [Replica, ...Replica[]];
  /** Stops as many lock servers as the quorum tolerates and resolves with their count. */
  readonly stopMinority?: () => Promise<number>;
  /** Faults for phase 2. None targets the first replica, which takes over the locks. */
  readonly faults: readonly Fault[];
  /** Explains a fault that this system cannot inject. */
  readonly skippedFault?: string;
}
