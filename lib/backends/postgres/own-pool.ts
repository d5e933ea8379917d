/** Tracking and connect timeouts for the pools that this library creates. pg's own timers would also count a stall. */
import type { Clock } from '../../common/time/clock.js';
import { setResponseTimer } from '../../common/time/timeouts.js';
import { checkOutWithin } from '../shared/sql/pool.js';
import { loginTimeout } from '../shared/sql/stalled-logins.js';
import { abortConnect, requestConnection } from './driver-internals.js';
import {
  idleCountOf,
  type PostgresClient,
  type PostgresModule,
  type PostgresPool,
  type PostgresPoolClient,
} from './postgres-client.js';

/** The pool option that leaves connect timeouts to this file. */
export const NO_DRIVER_TIMEOUT = { connectionTimeoutMillis: 0 } as const;

/** Returns a subclass whose instances are in `clients` from creation to close, and must connect within `limitMs`. */
export function trackedClientClass(
  Client: PostgresModule['Client'],
  clients: Set<PostgresClient>,
  clock: Clock,
  limitMs: number,
): PostgresModule['Client'] {
  return class TrackedClient extends Client {
    /** A pool connects each client as soon as it has created it. */
    constructor(options: object) {
      super(options);
      clients.add(this);
      // The pool removes its listener before the borrower can add one. An error in between fails the next query.
      this.on('error', () => undefined);
      const onTimeout = (): void => abortConnect(this, loginTimeout(this.connection?.stream, limitMs));
      const timer = setResponseTimer(clock, onTimeout, limitMs, true);
      this.on('connect', () => timer.clear());
      this.on('end', () => {
        timer.clear();
        clients.delete(this);
      });
    }
  };
}

/** Closes all idle connections but one. */
export function closeIdleSurplus(pool: PostgresPool): void {
  for (let surplus = idleCountOf(pool) - 1; surplus > 0; surplus--)
    pool.connect().then(
      (connection) => connection.release(true),
      () => undefined,
    );
}

/** Limits the wait for a free or new connection. */
export function checkOut(pool: PostgresPool, clock: Clock, limitMs: number): Promise<PostgresPoolClient> {
  const { connecting, withdraw } = requestConnection(pool);
  return checkOutWithin(clock, limitMs, connecting, withdraw);
}
