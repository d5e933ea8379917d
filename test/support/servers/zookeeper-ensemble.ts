/** One of several servers that agree by majority. */
export interface Peer {
  freeze(): Promise<void>;
  thaw(): Promise<void>;
  kill(): Promise<void>;
  restart(): Promise<void>;
}

/** Servers that agree by majority, and choose one to lead. */
export interface Ensemble {
  readonly servers: readonly Peer[];
  /** Rejects while there is none. */
  leader(): Promise<Peer>;
  followers(): Promise<readonly Peer[]>;
  /** Resolves when all serve. */
  untilUp(): Promise<void>;
}
