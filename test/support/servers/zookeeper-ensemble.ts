/** A member of a consensus cluster. */
export interface Peer {
  freeze(): Promise<void>;
  thaw(): Promise<void>;
  kill(): Promise<void>;
  restart(): Promise<void>;
}

/** A consensus cluster with an elected leader: ZooKeeper, etcd or MongoDB. */
export interface Ensemble {
  readonly servers: readonly Peer[];
  /** Rejects while there is no leader. */
  leader(): Promise<Peer>;
  followers(): Promise<readonly Peer[]>;
  /** Resolves when all members are ready. */
  untilUp(): Promise<void>;
}
