/** A call of `take` that waits for messages. */
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { Timer } from '../../common/time/clock.js';
import type { Link } from '../../common/collections/linked-list.js';
import type { Delivery } from '../queue-store.js';

export interface ReceiveOptions {
  readonly max: number;
  readonly visibilityMs: number;
  /** `Infinity`: until `signal` aborts. */
  readonly waitMs: number;
  readonly signal: AbortSignal | undefined;
  /** Whether the visibility timeout is renewed, so that part of it may have elapsed on arrival. */
  readonly renew: boolean;
}

/** A delivery and the send time of its request, from which the visibility timeout is counted locally. */
export interface TimedDelivery {
  readonly delivery: Delivery;
  readonly sentAtMs: number;
}

interface ReceiveRegistry {
  add(receive: PendingReceive): number;
  delete(receive: PendingReceive): boolean;
}

export class PendingReceive implements Link<PendingReceive> {
  before: PendingReceive | undefined;
  after: PendingReceive | undefined;
  /** Its position in the order of arrival. */
  readonly number: number;
  /** Whether the server has reported the queue as empty. */
  sawEmptyQueue = false;
  /** The receiver's count of advances when this began, or when its timeout was last extended. */
  seenAdvances = 0;
  /** Whether the next response ends the wait, even if it is empty. */
  isLastPoll: boolean;
  timer: Timer | undefined;
  private readonly onAbort = (): void =>
    this.end(() => {
      this.reject(this.options.signal?.reason);
      this.onCancel();
    });

  constructor(
    readonly options: ReceiveOptions,
    private readonly list: ReceiveRegistry,
    private readonly resolve: (deliveries: readonly TimedDelivery[]) => void,
    readonly reject: (reason: unknown) => void,
    private readonly onCancel: () => void,
  ) {
    this.isLastPoll = options.waitMs === 0;
    this.number = list.add(this);
    if (options.signal) onceAborted(options.signal, this.onAbort);
  }

  get acceptsDirectDelivery(): boolean {
    return this.options.max === 1 && this.options.renew;
  }

  complete(deliveries: readonly TimedDelivery[]): void {
    this.end(() => this.resolve(deliveries));
  }

  fail(error: Error): void {
    this.end(() => this.reject(error));
  }

  private end(settle: () => void): void {
    if (!this.list.delete(this)) return;
    this.timer?.clear();
    if (this.options.signal) forgetAbort(this.options.signal, this.onAbort);
    settle();
  }
}
