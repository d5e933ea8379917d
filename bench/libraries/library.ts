import { setTimeout as sleep } from 'node:timers/promises';

export type ServerName =
  | 'redis'
  | 'replicated'
  | 'quorum'
  | 'postgres'
  | 'pgbouncer'
  | 'mariadb'
  | 'mongodb'
  | 'durable-postgres'
  | 'durable-mariadb';

/** A library under comparison. Only the processes that measure it load its code. */
export interface LockLibrary {
  /** The label of its row. */
  readonly name: string;
  readonly server: ServerName;
  /** Rejects if it cannot be loaded. */
  load(): Promise<OpenLocks>;
  /**
   * Whether it leaks timers that keep sending commands. If so, its workers are replaced after each contended sample.
   */
  readonly leaksTimers?: boolean;
}

export function libraryOn(server: ServerName, name: string, load: LockLibrary['load']): LockLibrary {
  return { name, server, load };
}

/** The label of this library on a Redis primary that has a replica. */
export const WITH_REPLICA = 'interlock, one replica';

/** Opens a client with its own connections, as an application instance would. */
export type OpenLocks = (url: string, ttlMs: number) => Promise<LockInstance>;

/** The operations that all lock libraries share. */
export interface LockInstance {
  /** Waits for the lock and returns the function that releases it. */
  acquire(key: string): Promise<Release>;
  /** Runs an empty callback under the lock, if that is the library's usual call. */
  readonly cycle?: (key: string) => Promise<unknown>;
  close(): Promise<unknown>;
}

/** Rejects, or resolves with false, when the lock had been lost. */
export type Release = () => Promise<unknown>;

/** The TTL for all libraries. */
export const TTL_MS = 30_000;

/** The size of a semaphore: more than any scenario has callers. */
export const PERMITS = 500;

/** The poll interval of libraries that poll; a typical value. A shorter one trades server load for latency. */
export const RETRY_MS = 50;

/** Identifies a library in workers. Names are unique only per server. */
export function idOf({ server, name }: Pick<LockLibrary, 'server' | 'name'>): string {
  return `${server} ${name}`;
}

/** Polls with jitter until the lock is granted. */
export async function pollUntilGranted(ask: () => Promise<boolean>, everyMs = RETRY_MS): Promise<void> {
  while (!(await ask())) await sleep(everyMs * (0.5 + Math.random()));
}
