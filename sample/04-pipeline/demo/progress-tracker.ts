import type { Entry } from '../album/event-log.js';

const KILL_AFTER_PHOTOS = 5;

/** Tracks the progress of all workers and decides when to kill one. */
export class ProgressTracker {
  private isKilled = false;
  private readonly counted: string[] = [];
  private readonly countedBy = new Map<string, number>();
  /** Highest delivery count seen for each resized photo. */
  private readonly deliveriesOf = new Map<string, number>();

  /** @returns whether to kill this worker now, after its countdown and before it acknowledges the message */
  write(worker: string, { type, photo, deliveries }: Entry): boolean {
    this.deliveriesOf.set(photo, Math.max(deliveries, this.deliveriesOf.get(photo) ?? 0));
    if (type === 'resized') return false;
    this.counted.push(photo);
    const workerCount = (this.countedBy.get(worker) ?? 0) + 1;
    this.countedBy.set(worker, workerCount);
    if (this.isKilled || workerCount < KILL_AFTER_PHOTOS) return false;
    this.isKilled = true;
    return true;
  }

  get resized(): number {
    return this.deliveriesOf.size;
  }

  get deliveries(): number {
    return [...this.deliveriesOf.values()].reduce((total, deliveries) => total + deliveries, 0);
  }

  get redelivered(): number {
    return [...this.deliveriesOf.values()].filter((deliveries) => deliveries > 1).length;
  }

  /** Number of countdowns for photos that had already been counted. */
  get duplicateCountdowns(): number {
    return this.counted.length - new Set(this.counted).size;
  }
}
