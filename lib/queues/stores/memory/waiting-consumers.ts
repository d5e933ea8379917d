import type { Clock } from '../../../common/time/clock.js';
import { queueMicrotask } from '../../../common/async/native-scheduling.js';
import type { QueueListener } from '../../queue-store.js';

export type WaitingConsumer = Pick<QueueListener, 'wake'>;

/** The consumers that wait on one in-memory queue, each with the time of its next poll. */
export class WaitingConsumers {
  private readonly pollAtMs = new Map<WaitingConsumer, number>();

  constructor(
    private readonly queue: string,
    private readonly clock: Clock,
  ) {}

  add(consumer: WaitingConsumer, pollAtMs: number): void {
    this.pollAtMs.set(consumer, pollAtMs);
  }

  delete(consumer: WaitingConsumer): void {
    this.pollAtMs.delete(consumer);
  }

  /** Wakes the consumer that has waited longest. */
  wake(): void {
    for (const consumer of this.pollAtMs.keys()) return this.notify(consumer);
  }

  /** Wakes a consumer that would otherwise poll after `dueMs`, so that it reschedules. */
  wakeBefore(dueMs: number): void {
    if (dueMs <= this.clock.now()) return;
    for (const [consumer, pollAtMs] of this.pollAtMs) if (pollAtMs > dueMs) return this.notify(consumer);
  }

  private notify(consumer: WaitingConsumer): void {
    this.pollAtMs.delete(consumer);
    queueMicrotask(() => consumer.wake(this.queue));
  }
}
