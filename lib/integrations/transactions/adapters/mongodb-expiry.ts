/**
 * Detects that the server has ended a forgotten transaction. A MongoDB transaction has no connection of its own: the
 * server aborts it after `transactionLifetimeLimitSeconds` or a failover, and tells nobody.
 */
import { systemClock, type Clock, type Timer } from '../../../common/time/clock.js';
import type { Transaction } from '../../../core/boundaries/transaction.js';
import type { Session } from './mongodb-session.js';

const MIN_INTERVAL_MS = 1_000;
const MAX_INTERVAL_MS = 10_000;
/** The server lists running and idle sessions one after the other, so a single miss proves nothing. */
const REQUIRED_MISSES = 2;

/** Polls the server, with backoff, only while the transaction is idle and has used a lock. */
export function watchExpiry(
  session: Session,
  transaction: Transaction,
  onExpired: () => void,
  clock: Clock = systemClock,
): void {
  let timer: Timer;
  let intervalMs = MIN_INTERVAL_MS;
  let lastUse: number | undefined;
  let misses = 0;
  const isIdle = (): boolean => transaction.isOpen && session.serverSession.lastUse === lastUse;
  const check = async (): Promise<void> => {
    const isPolled = transaction.usesLocks && isIdle();
    const isMissing = isPolled && (await isUnknownToServer(session)) && isIdle();
    if (!transaction.isOpen) return;
    // Each poll scans all sessions of the server, or fails again.
    intervalMs = isPolled && !isMissing ? Math.min(intervalMs * 2, MAX_INTERVAL_MS) : MIN_INTERVAL_MS;
    misses = isMissing ? misses + 1 : 0;
    lastUse = session.serverSession.lastUse;
    if (misses < REQUIRED_MISSES) schedule();
    else onExpired();
  };
  const schedule = (): void => {
    timer = clock.setTimer(() => void check(), intervalMs, true);
  };
  schedule();
  transaction.onEnd(() => timer.clear());
}

/** False if in doubt. Listing a user's own sessions needs no privilege, but only a primary lists them all. */
async function isUnknownToServer({ client, serverSession, transaction }: Session): Promise<boolean> {
  if (transaction.isStarting) return false;
  const pipeline = [
    { $currentOp: { idleSessions: true } },
    { $match: { 'lsid.id': serverSession.id.id, transaction: { $exists: true } } },
    { $project: { _id: 1 } },
  ];
  try {
    if (!isReplicaSet(client)) return false;
    const options = { readPreference: 'primary', readConcern: { level: 'local' } };
    return (await client.db('admin').aggregate(pipeline, options).toArray()).length === 0;
  } catch {
    // The server is unreachable, or does not allow the question.
    return false;
  }
}

function isReplicaSet({ topology }: Session['client']): boolean {
  const { type, servers } = topology?.description ?? {};
  if (type === 'Single') return [...(servers?.values() ?? [])].every((server) => server.type === 'RSPrimary');
  return type === 'ReplicaSetWithPrimary';
}
