import { filter, firstValueFrom } from 'rxjs';
import { setTimeout as sleep } from 'node:timers/promises';
import { buy } from './buyers.js';
import type { LockEventLog } from '../shop/lock-events.controller.js';
import type { GuardedSeatStore, StoreAccess } from '../shop/seat-store.js';
import { TTL_MS } from '../shop/seats.service.js';
import type { Fault, Replica } from './cluster.js';

/** Timed so that the fault occurs during the payment. */
const FAULT_DELAY_MS = 100;
/** How long past its TTL a lock may stay unavailable before the check fails. */
const EXPIRY_TOLERANCE_MS = 5_000;

/**
 * Injects a fault into a replica while it holds a seat's lock. The replica cannot release the lock, so it
 * expires after its TTL. If the stale holder resumes, the store rejects its write by its fencing token.
 *
 * @returns a message if a check failed
 */
export async function checkFault(
  { target, description, inject, recover }: Fault,
  seatId: string,
  next: Replica,
  store: GuardedSeatStore,
): Promise<string | undefined> {
  const firstAccess = nextAccess(store, seatId);
  // The payment outlasts the TTL, so another replica acquires the lock meanwhile. The response is irrelevant.
  const late = buy(target, seatId, { buyer: 'buyer-before', card: { takesMs: TTL_MS + 500 } }).catch(String);
  const tooEarly = late.then((end): never => {
    throw new Error(`${target.name} failed before it could read seat ${seatId}: ${end}`);
  });
  const before = await Promise.race([firstAccess, tooEarly]);
  const log = (atMs: number, line: string): void =>
    console.log(`  ${seconds(atMs - before.atMs).padStart(7)}  ${seatId}  ${line}`);
  log(before.atMs, `${target.name} holds the lock with fencing token ${before.fence}`);

  await sleep(FAULT_DELAY_MS);
  inject();
  log(performance.now(), `${target.name} ${description}`);

  const secondAccess = nextAccess(store, seatId);
  await buyUntilSold(next, seatId);
  const after = await secondAccess;
  log(
    after.atMs,
    `TTL (${seconds(TTL_MS)}) expired: ${next.name} acquires the lock with token ${after.fence}`,
  );
  if (!recover) return checkTakeover(store, before, after);

  recover();
  await late;
  const write = store.accesses.findLast((access) => access.seatId === seatId && !access.accepted);
  if (!write)
    return `The stale write from ${target.name} was not rejected: ${seatId} was sold ${store.timesSold(seatId)} times`;
  log(write.atMs, `${target.name} resumes, and its write is rejected: stale token ${write.fence}`);
  if (!(await detectedLoss(target, seatId))) return `${target.name} was not notified that it lost the lock`;
  return checkTakeover(store, before, after);
}

function checkTakeover(store: GuardedSeatStore, before: StoreAccess, after: StoreAccess): string | undefined {
  const { seatId } = before;
  const sold = store.timesSold(seatId);
  const freeAfterMs = after.atMs - before.atMs;
  if (sold !== 1) return `Seat ${seatId} was sold ${sold} times`;
  if ((after.fence ?? 0n) <= (before.fence ?? 0n)) return `The fencing token of ${seatId} did not increase`;
  if (freeAfterMs < TTL_MS * 0.9) return `${seatId} had a new holder after only ${seconds(freeAfterMs)}`;
  if (freeAfterMs > TTL_MS + EXPIRY_TOLERANCE_MS)
    return `${seatId} stayed locked for ${seconds(freeAfterMs)}`;
  return undefined;
}

/** Retries until the purchase succeeds. Each attempt joins the wait queue again. */
async function buyUntilSold(replica: Replica, seatId: string): Promise<void> {
  const order = { buyer: 'buyer-after', card: { takesMs: 50 } };
  const endMs = performance.now() + TTL_MS + EXPIRY_TOLERANCE_MS;
  while ((await buy(replica, seatId, order)) !== 'sold') {
    if (performance.now() > endMs) throw new Error(`${seatId} is still locked long after its TTL`);
  }
}

/** A lease detects its own loss, even when the lock server is unreachable; see `lease.signal`. */
async function detectedLoss(replica: Replica, seatId: string): Promise<boolean> {
  const { losses } = (await (await fetch(`${replica.url}/diary`)).json()) as LockEventLog;
  return losses.some(({ key }) => key === `seat:${seatId}`);
}

function nextAccess(store: GuardedSeatStore, seatId: string): Promise<StoreAccess> {
  return firstValueFrom(store.accesses$.pipe(filter((access) => access.seatId === seatId)));
}

const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;
