import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerTick, Sharded, type Shard } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';

/** The shop's scheduled jobs. */
@Injectable()
export class Jobs {
  @Cron('*/5 * * * * *')
  @OncePerTick()
  async sweepCarts(): Promise<void> {
    await sleep(200 + Math.random() * 800);
  }

  /** Sometimes runs longer than its interval, in which case the overlapping tick is skipped. */
  @Cron('*/10 * * * * *')
  @OncePerTick()
  @Locked('stock')
  async importStock(): Promise<void> {
    await sleep(4_000 + Math.random() * 8_000);
  }

  @Cron('*/15 * * * * *')
  @OncePerTick()
  async sendInvoices(): Promise<void> {
    await sleep(1_000 + Math.random() * 1_000);
    if (Math.random() < 0.25) throw new Error('The mail server is not responding.');
  }

  @Cron('0 4 * * *', { timeZone: 'Europe/Berlin' })
  @OncePerTick()
  async generateReport(): Promise<void> {
    await sleep(5_000);
  }

  @Cron('*/5 * * * * *')
  @LeaderOnly('prices')
  async comparePrices(): Promise<void> {
    await sleep(300);
  }

  @Cron('*/5 * * * * *')
  @Sharded({ group: 'mailboxes', shards: 12 })
  async readMail(shards: readonly Shard[]): Promise<void> {
    await sleep(200 * shards.length);
  }
}
