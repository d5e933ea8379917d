import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import {
  currentLease,
  LeaderOnly,
  Locked,
  OnDeposed,
  OncePerTick,
  OnElected,
  Sharded,
  type Leadership,
  type Shard,
} from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { EventLog, nowMs, type Job } from './event-log.js';

const EVERY_SECOND = '* * * * * *';
const WORK_MS = 10;

/** Four jobs that every replica schedules, each coordinated by a different decorator. */
@Injectable()
export class Jobs {
  constructor(private readonly eventLog: EventLog) {}

  /** Runs on the leader only. */
  @Cron(EVERY_SECOND)
  @LeaderOnly()
  async onLeader(): Promise<void> {
    await this.work('leader-only');
  }

  /** Runs on one replica at a time. `minHold` keeps a replica with a lagging clock from repeating the run. */
  @Cron(EVERY_SECOND)
  @Locked('report', { ttl: '1s', minHold: '700ms' })
  async oneAtATime(): Promise<void> {
    await this.work('locked');
  }

  /** Runs on exactly one replica per tick. */
  @Cron(EVERY_SECOND)
  @OncePerTick()
  async oncePerTick(): Promise<void> {
    await this.work('once-per-tick');
  }

  /** Runs on every replica, with the shards that the replica owns. */
  @Cron(EVERY_SECOND)
  @Sharded({ group: 'rows', shards: 8, ttl: '1s' })
  async processShards(shards: readonly Shard[]): Promise<void> {
    await this.work('sharded', shards);
  }

  @OnElected()
  elected({ term }: Leadership): void {
    this.eventLog.write({ type: 'elected', term: String(term), atMs: nowMs() });
  }

  @OnDeposed()
  deposed({ term }: Leadership): void {
    this.eventLog.write({ type: 'deposed', term: String(term), atMs: nowMs() });
  }

  private async work(job: Job, shards: readonly Shard[] = []): Promise<void> {
    const tick = Math.floor(nominalMs() / 1_000);
    const numbers = shards.map(({ index, fence }) => ({ index, fence: String(fence) }));
    this.eventLog.write({ type: 'ran', job, tick, shards: numbers, atMs: nowMs() });
    await sleep(WORK_MS);
  }
}

/** Reads the scheduled time from the lease key of a `@OncePerTick` run. Other jobs use the current time. */
function nominalMs(): number {
  const [, claimed] = /^tick:[^:]*:(.+)$/.exec(currentLease()?.key ?? '') ?? [];
  return claimed === undefined ? Date.now() : Date.parse(claimed);
}
