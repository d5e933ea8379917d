/** The locks that the switching guide replaces. The libraries are those that the benchmarks install. */
import { randomUUID } from 'node:crypto';
import { Redis } from 'ioredis';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { openPeer } from '../../../bench/libraries/fault-matrix-peers.js';
import { Mutex, Semaphore } from '../../../bench/node_modules/redis-semaphore/lib/index.js';
import type { ActorPlan } from '../../faults/matrix/library-adapter.js';

/** Longer than any stall of the machine. */
const LONG_MS = 60_000;

/** One instance's connection to an old lock. */
export interface OldLock {
  /** Runs the work under the lock. A lock that does not wait skips the work when it is busy. */
  run(work: () => Promise<unknown>): Promise<unknown>;
  close(): Promise<unknown>;
}

export function library(name: string, url: string, key: string): OldLock {
  const { hostname: host, port } = new URL(url);
  const peer = openPeer({ library: name, backend: { target: { host, port: Number(port) } } } as ActorPlan);
  return {
    run: (work) => peer.guard!({ key, ttlMs: LONG_MS, waitMs: LONG_MS }, work),
    close: () => peer.close(),
  };
}

export function semaphore(url: string, key: string, permits: number): OldLock {
  const client = new Redis(url);
  return {
    async run(work) {
      const permit = new Semaphore(client, key, permits, { lockTimeout: LONG_MS, acquireTimeout: LONG_MS });
      await permit.acquire();
      await work().finally(() => permit.release());
    },
    close: () => client.quit(),
  };
}

/** The first instance to call leads until it closes. */
export function election(url: string, key: string): OldLock {
  const client = new Redis(url);
  const mutex = new Mutex(client, key, { lockTimeout: LONG_MS, acquireAttemptsLimit: 1 });
  return {
    run: async (work) => (mutex.isAcquired || (await mutex.tryAcquire())) && work(),
    close: () => mutex.release().finally(() => client.quit()),
  };
}

/** Deletes the key after the work, unless it is left to expire after `keepMs`. */
export function setNx(url: string, key: string, keepMs?: number): OldLock {
  const client = new Redis(url);
  return {
    async run(work) {
      if (!(await client.set(key, randomUUID(), 'PX', keepMs ?? LONG_MS, 'NX'))) return;
      await work();
      if (keepMs === undefined) await client.del(key);
    },
    close: () => client.quit(),
  };
}

export function advisoryLock(url: string, key: string): OldLock {
  const pool = new pg.Pool({ connectionString: url });
  return {
    async run(work) {
      const client = await pool.connect();
      try {
        await client.query('SELECT pg_advisory_lock(hashtext($1))', [key]);
        await work().finally(() => client.query('SELECT pg_advisory_unlock(hashtext($1))', [key]));
      } finally {
        client.release();
      }
    },
    close: () => pool.end(),
  };
}

export function getLock(url: string, key: string): OldLock {
  const pool = mysql.createPool(url);
  return {
    async run(work) {
      const connection = await pool.getConnection();
      try {
        await connection.query('SELECT GET_LOCK(?, 600)', [key]);
        await work().finally(() => connection.query('SELECT RELEASE_LOCK(?)', [key]));
      } finally {
        connection.release();
      }
    },
    close: () => pool.end(),
  };
}

/** Wraps a method as another library's decorator does, which hides its parameter names. */
export function Under(lock: OldLock): MethodDecorator {
  return (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return lock.run(() => method.apply(this, args));
    };
  };
}
