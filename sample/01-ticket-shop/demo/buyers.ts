import { setTimeout as sleep } from 'node:timers/promises';
import type { Replica } from './cluster.js';
import type { Order } from '../shop/order.js';
import { BUYERS, ROWS } from './venue.js';

const RETRY_AFTER_MS = 200;

/** Result of one purchase request. */
export type Outcome = 'sold' | 'soldOut' | 'busy' | 'declined' | 'unavailable';

const OUTCOMES: ReadonlyMap<number, Outcome> = new Map([
  [201, 'sold'],
  [402, 'declined'],
  [409, 'busy'],
  [410, 'soldOut'],
  [503, 'unavailable'],
]);

/**
 * Sends one purchase request to a replica.
 *
 * @throws if the request fails or returns an unexpected status
 */
export async function buy(replica: Replica, seatId: string, order: Order): Promise<Outcome> {
  const response = await fetch(`${replica.url}/seats/${seatId}/buy`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(order),
  }).catch((error: unknown) => {
    const { cause = error } = error as Error;
    throw new Error(`${replica.name} is unreachable: ${String(cause)}`, { cause });
  });
  const result = await response.text();
  const outcome = OUTCOMES.get(response.status);
  if (!outcome) throw new Error(`${replica.name} responded with ${response.status}: ${result}`);
  return outcome;
}

/** Progress callbacks for the sale of each row. */
export interface SaleListener {
  opened(row: number): void;
  responded(outcome: Outcome, row: number): void;
  closed(row: number): void;
}

/** Sells the rows one at a time, each to many concurrent buyers. */
export async function simulateBuyers(replicas: readonly Replica[], listener: SaleListener): Promise<void> {
  const buyersPerRow = BUYERS / ROWS.length;
  for (const [row, seats] of ROWS.entries()) {
    listener.opened(row);
    const buyers = Array.from({ length: buyersPerRow }, (_, index) =>
      shop(row * buyersPerRow + index, row, seats),
    );
    await Promise.all(buyers);
    listener.closed(row);
  }

  /** Tries each preferred seat, rotating through the replicas, and retries after a 409 or 503. */
  async function shop(number: number, row: number, seats: readonly string[]): Promise<void> {
    const buyer = `buyer-${number}`;
    // Two out of three cards are declined, which leaves the seat for the next waiter.
    const card = { takesMs: 50 + (number % 7) * 20, declined: number % 3 !== 2 };
    const wanted = preferredSeats(number, seats);
    for (let attempt = 0; wanted.length > 0; attempt++) {
      const seatId = wanted.shift();
      const replica = replicas[(number + attempt) % replicas.length];
      if (seatId === undefined || replica === undefined) return;
      const outcome = await buy(replica, seatId, { buyer, card });
      listener.responded(outcome, row);
      if (outcome === 'sold' || outcome === 'declined') return;
      if (outcome === 'soldOut') continue;
      wanted.push(seatId);
      await sleep(RETRY_AFTER_MS);
    }
  }
}

/** Every other buyer prefers the first seat of the row, to create contention. All have a second choice. */
function preferredSeats(number: number, seats: readonly string[]): string[] {
  const indices = [number % 2 === 0 ? 0 : number, number * 3 + 1].map((index) => index % seats.length);
  return [...new Set(indices)].flatMap((index) => seats[index] ?? []);
}
