/** Captured before a test can install fake timers. */
const immediately = setImmediate;

export interface ScheduledEvent {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
  isCancelled: boolean;
}

/**
 * A discrete-event scheduler. Events run in time order, FIFO on ties. Each takes one tick of the real event loop, so
 * microtasks run in between and unhandled rejections are detected.
 */
export class VirtualTime {
  nowMs = 0;
  /** The number of events run. */
  steps = 0;
  private readonly heap: ScheduledEvent[] = [];
  private order = 0;
  private readonly onceSettled: (() => void)[] = [];

  at(atMs: number, run: () => void): ScheduledEvent {
    const event = { atMs: Math.max(atMs, this.nowMs), order: this.order++, run, isCancelled: false };
    this.siftUp(this.heap.push(event) - 1, event);
    return event;
  }

  after(delayMs: number, run: () => void): ScheduledEvent {
    return this.at(this.nowMs + delayMs, run);
  }

  /** Calls back after the microtasks of the current event, before time advances. */
  whenSettled(run: () => void): void {
    this.onceSettled.push(run);
  }

  /** Runs until `isDone`. Resolves with false if the events run out or `maxSteps` is reached first. */
  run(isDone: () => boolean, maxSteps: number): Promise<boolean> {
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const last = this.steps + maxSteps;
    const step = (): void => {
      try {
        for (const settled of this.onceSettled.splice(0)) settled();
        if (isDone()) return resolve(true);
        const next = this.take();
        if (!next || this.steps++ >= last) return resolve(false);
        this.nowMs = next.atMs;
        next.run();
        immediately(step);
      } catch (error) {
        reject(error);
      }
    };
    immediately(step);
    return promise;
  }

  private take(): ScheduledEvent | undefined {
    const { heap } = this;
    for (;;) {
      const first = heap[0];
      const last = heap.pop();
      if (last && heap.length > 0) this.siftDown(last);
      if (!first?.isCancelled) return first;
    }
  }

  private siftUp(index: number, event: ScheduledEvent): void {
    const { heap } = this;
    for (let at = index; ;) {
      const above = (at - 1) >> 1;
      const other = heap[above];
      if (at === 0 || !other || isBefore(other, event)) {
        heap[at] = event;
        return;
      }
      heap[at] = other;
      at = above;
    }
  }

  private siftDown(event: ScheduledEvent): void {
    const { heap } = this;
    for (let at = 0; ;) {
      let below = 2 * at + 1;
      const [left, right] = [heap[below], heap[below + 1]];
      if (left && right && isBefore(right, left)) below++;
      const other = heap[below];
      if (!other || isBefore(event, other)) {
        heap[at] = event;
        return;
      }
      heap[at] = other;
      at = below;
    }
  }
}

function isBefore(one: ScheduledEvent, other: ScheduledEvent): boolean {
  return one.atMs < other.atMs || (one.atMs === other.atMs && one.order < other.order);
}
