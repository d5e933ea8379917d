import type { Clock } from '../../../common/clock.js';
import { queueMicrotask } from '../../../common/native-scheduling.js';
import type { QueueEar } from '../../queue-store.js';

/** A process, or what stands for one here. */
export type Waiting = Pick<QueueEar, 'wake'>;

/** Who waits for one queue, and when each of them asks again by itself. */
export class Ears {
  private readonly looksAtMs = new Map<Waiting, number>();

  constructor(
    private readonly queue: string,
    private readonly clock: Clock,
  ) {}

  listen(waiting: Waiting, looksAtMs: number): void {
    this.looksAtMs.set(waiting, looksAtMs);
  }

  forget(waiting: Waiting): void {
    this.looksAtMs.delete(waiting);
  }

  /** There is something to take: wakes who has waited longest. */
  wake(): void {
    for (const waiting of this.looksAtMs.keys()) return this.tell(waiting);
  }

  /** Something is due at that time: those who would look too late ask, and learn of it. */
  remind(dueMs: number): void {
    if (dueMs <= this.clock.now()) return;
    for (const [waiting, looksAtMs] of this.looksAtMs) if (looksAtMs > dueMs) return this.tell(waiting);
  }

  private tell(waiting: Waiting): void {
    this.looksAtMs.delete(waiting);
    queueMicrotask(() => waiting.wake(this.queue));
  }
}
