import { Injectable } from '@nestjs/common';
import { LatchService } from 'nestjs-interlock/latches';
import { Consumes, type Message } from 'nestjs-interlock/queues';
import { setTimeout as sleep } from 'node:timers/promises';
import { EventLog } from './event-log.js';

interface Photo {
  readonly album: string;
  readonly photo: string;
}

/** Resizes photos, four at a time. */
@Injectable()
export class Worker {
  constructor(
    private readonly latches: LatchService,
    private readonly eventLog: EventLog,
  ) {}

  @Consumes('photos', { concurrency: 4 })
  async resize({ data: { album, photo }, deliveries }: Message<Photo>): Promise<void> {
    await sleep(20 + Math.random() * 40);
    await this.eventLog.write({ type: 'resized', photo, deliveries });
    // The id makes the countdown idempotent: a redelivered photo counts once.
    await this.latches.countDown(album, { id: photo });
    await this.eventLog.write({ type: 'counted', photo, deliveries });
  }
}
