import { GoneException, HttpException, HttpStatus, Injectable } from '@nestjs/common';
import { currentLease, Locked } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeatStore } from './seat-store.js';
import type { Order, Ticket } from './order.js';

/** Short, so that a crashed replica's lock expires quickly. A healthy holder renews its lease automatically. */
export const TTL_MS = 2_000;

@Injectable()
export class SeatsService {
  constructor(private readonly store: SeatStore) {}

  /**
   * Serves one buyer at a time per seat, across all replicas. Other buyers wait in FIFO order and get a 409
   * after 250 ms. Try a different `wait`, or `onBusy`.
   */
  @Locked('seat:<seatId>', { ttl: TTL_MS, wait: '250ms' })
  async sell(seatId: string, order: Order): Promise<Ticket> {
    return this.readPayWrite(seatId, order);
  }

  /** Unsafe without a lock: a concurrent caller that reads during the payment sells the seat again. */
  protected async readPayWrite(seatId: string, order: Order): Promise<Ticket> {
    // Calling assertHeld() before the write would not be enough: the process could pause right after it.
    // Instead, the store checks the fencing token. The read passes the token too; otherwise a stale write
    // from the previous holder could land between this read and this write.
    const fence = currentLease()?.fence;
    const owner = await this.store.read(seatId, fence);
    if (owner !== undefined) throw new GoneException(`Seat ${seatId} is sold.`);

    await sleep(order.card.takesMs);
    if (order.card.declined) throw new HttpException('The card was declined.', HttpStatus.PAYMENT_REQUIRED);

    await this.store.write(seatId, order.buyer, fence);
    return { seatId, buyer: order.buyer };
  }
}
