import { Injectable } from '@nestjs/common';
import { LatchService } from 'nestjs-interlock/latches';
import { QueueService } from 'nestjs-interlock/queues';
import { OnSignal, SignalService, type Signal } from 'nestjs-interlock/signals';

/** Enqueues the photos of an album and broadcasts a signal when all are processed. */
@Injectable()
export class Coordinator {
  constructor(
    private readonly queues: QueueService,
    private readonly latches: LatchService,
    private readonly signals: SignalService,
  ) {}

  @OnSignal('album.<id>.uploaded')
  async publish({ data: photos }: Signal<string[]>, id: string): Promise<void> {
    const album = `album-${id}`;
    await this.latches.open(album, { count: photos.length });
    await this.queues.pushAll(
      'photos',
      photos.map((photo) => ({ data: { album, photo } })),
    );
    await this.latches.wait(album, { timeout: '1m' });
    await this.signals.broadcast(`album.${id}.ready`, null, { remember: '1m' });
  }
}
