import type { DelayedRequest, StoppedReply } from '../../support/network/fault-proxy.js';

export type Verb = 'claim' | 'renew' | 'release';

/** Faults for the next batch of acquires and releases. */
export interface BatchFaults {
  loseReply(): StoppedReply;
  delay(): DelayedRequest;
}

/** The network between one actor and the servers, into which faults can be injected. */
export interface Network {
  /** The connection options of the actor's backend. */
  readonly target: unknown;
  /** The same for the service called `careful`, where there is one. */
  readonly careful?: unknown;
  /** Holds all traffic without closing connections. */
  partition(): void;
  /** Drops all connections, but accepts new ones. */
  cut(): void;
  /** Silences the existing connections without closing them. New ones work. */
  dropSilently(): void;
  /** Leads new connections to these servers, in the order of the topology's own. */
  redirectTo(ports: readonly number[]): void;
  dropNotifications(): void;
  /** Forwards requests but holds their responses until `heal`. */
  holdReplies(): void;
  /** Sets or removes a listener that sees response bytes before the actor does. */
  watchReplies(listener: ((chunk: Buffer) => void) | undefined): void;
  /** Holds notifications on dedicated connections until `heal`. */
  holdMessages?(): void;
  readonly messagesHeld?: number;
  slow(by: { latencyMs: number; jitterMs: number; sliceBytes: number }): void;
  /** Executes the next such request but loses its response. */
  loseReply(verb: Verb): StoppedReply;
  /** Absent if the backend sends no batches. */
  readonly batches?: BatchFaults;
  /** Ends the actor's sessions, on servers that have them. */
  endSessions?(): Promise<void>;
  /** Removes all faults. */
  heal(): void;
  close(): Promise<void>;
}

/** For the in-process backend. */
export const NO_NETWORK: Network = {
  target: undefined,
  partition: unsupported,
  cut: unsupported,
  dropSilently: unsupported,
  redirectTo: unsupported,
  dropNotifications: unsupported,
  holdReplies: unsupported,
  watchReplies: unsupported,
  slow: unsupported,
  loseReply: unsupported,
  heal: () => undefined,
  close: async () => undefined,
};

function unsupported(): never {
  throw new Error('There is no network that could break.');
}
