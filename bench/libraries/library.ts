import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';

export type ServerName =
  | 'redis'
  | 'twin'
  | 'replicated'
  | 'quorum'
  | 'postgres'
  | 'pgbouncer'
  | 'mariadb'
  | 'zookeeper'
  | 'etcd'
  | 'mongodb'
  | 'durable-redis'
  | 'durable-postgres'
  | 'durable-mariadb';

/** A library under comparison. Only the processes that measure it load its code. */
export interface Library<Open> {
  /** The label of its row. */
  readonly name: string;
  readonly server: ServerName;
  /** Rejects if it cannot be loaded. */
  load(): Promise<Open>;
  /** Starts a worker in another runtime that speaks the same protocol. */
  start?(url: string): ChildProcess;
  /**
   * Whether it leaks timers that keep sending commands. If so, its workers are replaced after each contended sample.
   */
  readonly leaksTimers?: boolean;
}

/** A lock library. */
export interface LockLibrary extends Library<OpenLocks> {
  /** Whether it renews locks automatically. */
  readonly renews: boolean;
}

/** Opens a client with its own connections, as an application instance would. */
export type OpenLocks = (url: string, ttlMs: number) => Promise<LockInstance>;

/** The operations that all lock libraries share. */
export interface LockInstance {
  /** Waits without a timeout and returns the function that releases the lock. */
  acquire(key: string): Promise<Release>;
  /** Acquires with automatic renewal, if `acquire` does not renew. */
  hold?(key: string): Promise<Release>;
  close(): Promise<unknown>;
}

/** The libraries for one server, and their baseline. */
export interface LibraryGroup {
  readonly server: ServerName;
  readonly libraries: readonly LockLibrary[];
  readonly bare: LockLibrary;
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

/**
 * Adapts a callback API: acquires, and returns the function that ends the callback.
 *
 * @param using runs the callback under the lock and resolves after the release
 */
export function holdBy(
  using: (callback: (stillHeld: () => boolean) => Promise<boolean>) => Promise<boolean>,
): Promise<Release> {
  return new Promise((resolve, reject) => {
    const given = using(
      (stillHeld) =>
        new Promise((end) => {
          resolve(() => {
            end(stillHeld());
            return given;
          });
        }),
    );
    given.catch(reject);
  });
}
