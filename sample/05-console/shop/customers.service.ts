import { Injectable } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { Locked } from 'nestjs-interlock';
import { Consumes, QueueService, type Message } from 'nestjs-interlock/queues';
import { setTimeout as sleep } from 'node:timers/promises';

const SEATS = 30;

/** Simulates customers who lock a seat while they decide and then receive an email. */
@Injectable()
export class Customers {
  constructor(private readonly queues: QueueService) {}

  @Interval(900)
  async arrive(): Promise<void> {
    // Favour the front seats, to create contention.
    await this.choose(Math.floor(Math.random() ** 3 * SEATS) + 1);
  }

  @Locked('seat:<seat>', { wait: '20s', onBusy: 'skip' })
  async choose(seat: number): Promise<void> {
    await sleep(2_000 + Math.random() * 6_000);
    await this.queues.push('mail', { seat });
  }

  @Consumes('mail')
  async sendMail({ data }: Message<{ readonly seat: number }>): Promise<void> {
    await sleep(1_500);
    if (data.seat % 7 === 0) throw new Error('Unknown email address.');
  }
}
