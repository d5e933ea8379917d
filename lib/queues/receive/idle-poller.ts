/** Polls the idle queues of a server that sends no notifications. */
import { PollLoop } from '../../common/time/poll-loop.js';
import type { QueueStore } from '../queue-store.js';
import type { QueueContext } from '../request-sender.js';

const MIN_INTERVAL_MS = 250;
/** The interval as a share of the time for which a queue has been idle. */
const IDLE_SHARE = 0.1;

/** The receiver of an idle queue. */
export interface IdleConsumer {
  readonly isWaiting: boolean;
  /** Asks the server for messages now. */
  poll(): void;
}

interface IdleQueue {
  readonly consumer: IdleConsumer;
  readonly sinceMs: number;
  readonly maxIntervalMs: number;
}

/** Checks all idle queues in one request, as often as the one that was used last requires. */
export class IdlePoller {
  private readonly queues = new Map<string, IdleQueue>();
  private readonly loop: PollLoop;

  constructor(
    private readonly context: QueueContext,
    private readonly store: QueueStore,
  ) {
    this.loop = new PollLoop({
      clock: context.clock,
      poll: () => this.check(),
      inScope: (run) => context.root.run(run),
    });
  }

  /** Makes the consumer poll once, when the queue may have a message or the server fails. */
  watch(queue: string, consumer: IdleConsumer, maxIntervalMs: number): void {
    if (this.queues.get(queue)?.consumer === consumer) return;
    const idle = { consumer, sinceMs: this.context.clock.now(), maxIntervalMs };
    this.queues.set(queue, idle);
    this.loop.wakeWithin(this.intervalOf(idle));
  }

  unwatch(queue: string): void {
    this.queues.delete(queue);
  }

  close(): void {
    this.queues.clear();
    void this.loop.close();
  }

  private intervalOf({ sinceMs, maxIntervalMs }: IdleQueue): number {
    const { clock, closed } = this.context;
    if (closed.aborted) return Infinity;
    return Math.min(Math.max(MIN_INTERVAL_MS, IDLE_SHARE * (clock.now() - sinceMs)), maxIntervalMs);
  }

  /** Returns the delay until the next check. */
  private async check(): Promise<number> {
    for (const [queue, { consumer }] of this.queues) if (!consumer.isWaiting) this.queues.delete(queue);
    const names = [...this.queues.keys()];
    if (names.length > 0) {
      const outcome = await this.context.calls.outcome(async () => this.store.findDue?.(names) ?? names);
      // After a failure, each consumer retries and reports it as usual.
      for (const queue of outcome.ok ? outcome.value : names) {
        this.queues.get(queue)?.consumer.poll();
        this.queues.delete(queue);
      }
    }
    return [...this.queues.values()].reduce((ms, idle) => Math.min(ms, this.intervalOf(idle)), Infinity);
  }
}
