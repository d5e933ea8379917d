/** Asks Sentinels or cluster nodes about the topology, when any of them may be unresponsive. */
import { CombinedSignal, onceAborted } from '../../../../common/async/abort.js';
import type { Clock } from '../../../../common/time/clock.js';
import { settledWithin, within } from '../../../../common/time/timeouts.js';
import { codeOf, messageOf } from '../../redis-error.js';
import type { ServerAddress } from '../redis-client.js';
import type { NodeRedisOptions } from './node-redis-client.js';
import { duplicateOf, type ClientFactory, type OwnedConnection } from './owned-connection.js';

/** How long a server is awaited before the next one is asked as well. */
const HEDGE_MS = 250;
/** Below the 5 s of a startup attempt, so that the cause of a failure is reported. */
const LOOKUP_TIMEOUT_MS = 4_000;

/**
 * Asks the servers in order, and resolves with the first answer.
 *
 * @param ask its signal aborts when the lookup is over
 * @throws a server's refusal if there is one, because it says more than a connection error
 */
export async function firstAnswer<T>(
  servers: readonly ServerAddress[],
  ask: (server: ServerAddress, signal: AbortSignal) => Promise<T>,
  clock: Clock,
  signal: AbortSignal,
): Promise<T> {
  const finished = new AbortController();
  const lookup = new CombinedSignal([signal, finished.signal]);
  const answers: Promise<T>[] = [];
  try {
    for (const server of servers) {
      if (lookup.signal.aborted) break;
      const answer = within(clock, LOOKUP_TIMEOUT_MS, ask(server, lookup.signal));
      answers.push(answer);
      answer.then(
        () => finished.abort(),
        () => undefined,
      );
      await settledWithin(clock, HEDGE_MS, Promise.race([answer, Promise.any(answers)]));
    }
    return await Promise.any(answers);
  } catch (error) {
    const { errors } = error as { readonly errors: readonly Error[] };
    throw errors.find((one) => codeOf(messageOf(one))) ?? errors[0] ?? new Error('no server is known');
  } finally {
    finished.abort();
    lookup.end();
  }
}

/** Opens a connection that closes when the signal aborts. */
export async function temporaryConnection(
  factory: ClientFactory,
  options: NodeRedisOptions,
  address: ServerAddress,
  signal: AbortSignal,
): Promise<OwnedConnection> {
  const connection = duplicateOf(factory, options, address);
  onceAborted(signal, () => connection.disconnect());
  await connection.connect();
  return connection;
}

export function formatAddress({ host, port }: ServerAddress): string {
  return `${host}:${port}`;
}

/** Removes duplicates, and keeps the order. */
export function distinct(addresses: readonly ServerAddress[]): ServerAddress[] {
  return [...new Map(addresses.map((address) => [formatAddress(address), address])).values()];
}

/** Starts the list at another entry for each `turn`, so that no stale server is asked first twice in a row. */
export function rotated<T>(list: readonly T[], turn: number): T[] {
  const start = turn % Math.max(1, list.length);
  return [...list.slice(start), ...list.slice(0, start)];
}
