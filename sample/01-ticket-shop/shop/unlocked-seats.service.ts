import { Injectable } from '@nestjs/common';
import { SeatsService } from './seats.service.js';
import type { Order, Ticket } from './order.js';

/** The same service without `@Locked`, used by `--no-lock`. */
@Injectable()
export class UnlockedSeatsService extends SeatsService {
  override async sell(seatId: string, order: Order): Promise<Ticket> {
    return this.readPayWrite(seatId, order);
  }
}
