/** Holds the messages that a `@Consumes` method has received ahead of its handlers. */
import { setImmediate } from '../../common/async/native-scheduling.js';
import type { Message } from '../receive/message.js';
import type { TimedDelivery } from '../receive/pending-receive.js';
import type { PrefetchTarget } from '../receive/queue-receiver.js';
import type { PrefetchedMessage, QueueHandle } from '../queue-runtime.js';

/** No further messages are requested while the waiting payloads have this many characters. */
const MAX_SIZE = 8_000_000;

/** The messages wait in delivery order, and their visibility timeouts are renewed. */
export class PrefetchBuffer implements PrefetchTarget {
  visibilityMs = 0;
  /**
   * Handlers wait for this before they take more. Those that never wait for I/O would otherwise empty the buffer before the
   * request that refills it is sent.
   */
  nextTurn: Promise<void> | undefined;
  private readonly waiting: PrefetchedMessage[] = [];
  private size = 0;
  private takenInTurn = 0;
  private handle: QueueHandle | undefined;

  /** @param onUnreadable receives the error of a payload that is not JSON; that message is left to time out */
  constructor(
    private readonly capacity: number,
    private readonly onUnreadable: (error: unknown) => void,
  ) {}

  /** At most half the capacity, so that the server prepares one half while the handlers work on the other. */
  get room(): number {
    const { capacity, waiting } = this;
    return this.size < MAX_SIZE ? Math.min(capacity - waiting.length, Math.ceil(capacity / 2)) : 0;
  }

  /** Lets the handle's requests fill the buffer until {@link release}. */
  attach(handle: QueueHandle, visibilityMs: number): void {
    if (handle === this.handle) return;
    this.release();
    this.handle = handle;
    this.visibilityMs = visibilityMs;
    handle.receiver.prefetchTargets.add(this);
  }

  add(deliveries: readonly TimedDelivery[]): void {
    const { handle } = this;
    if (!handle || deliveries.length === 0) return;
    for (const received of deliveries)
      try {
        this.waiting.push(handle.prefetch(received, this.visibilityMs));
        this.size += received.delivery.data.length;
      } catch (error) {
        this.onUnreadable(error);
      }
    this.endTurn();
  }

  shift(): Message | undefined {
    for (let first = this.waiting.shift(); first; first = this.waiting.shift()) {
      this.size -= first.received.delivery.data.length;
      if (++this.takenInTurn >= this.capacity / 2) this.endTurn();
      const message = this.handle?.start(first);
      if (message) return message;
    }
    return undefined;
  }

  /** Stops prefetching, and returns the waiting messages to their queue without counting their deliveries. */
  release(): void {
    this.handle?.receiver.prefetchTargets.delete(this);
    for (const prefetched of this.waiting.splice(0)) this.handle?.requeue(prefetched);
    this.handle = undefined;
    this.size = 0;
  }

  private endTurn(): void {
    this.takenInTurn = 0;
    this.nextTurn ??= new Promise((resolve) => {
      setImmediate(() => {
        this.nextTurn = undefined;
        resolve();
      });
    });
  }
}
