/** A received queue message and the methods that settle it. */
import { abridge } from '../../common/errors/abridge.js';
import { describeForStorage, withoutSecrets } from '../../common/errors/describe-error.js';
import { durationMs, type Duration } from '../../common/input/duration.js';
import { LockConfigurationError, LockUnavailableError, show } from '../../common/errors/errors.js';
import { readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { TimedDelivery } from './pending-receive.js';
import type { QueueReceiver } from './queue-receiver.js';
import type { MessageLease, VisibilityRenewer } from './visibility-renewer.js';
import { decodeKey } from '../input/push-options.js';
import { VISIBILITY } from '../input/queue-settings.js';
import type { Death, Settlement } from '../queue-store.js';
import { redeliveryDelayMs } from '../input/redelivery-backoff.js';
import type { InputWarnings } from '../../core/input/input-warnings.js';

const NACK = optionNames<NonNullable<Parameters<Message<unknown>['nack']>[0]>>({ delay: true, error: true });
const DELAY = { minMs: 0, maxMs: 365 * 86_400_000 };
const MAX_REASON_LENGTH = 200;
const MAX_ERROR_LENGTH = 1_000;

export interface MessageOrigin {
  readonly queue: string;
  readonly maxDeliveries: number;
  readonly backoffMs: number;
  readonly receiver: QueueReceiver;
  readonly renewer: VisibilityRenewer;
  readonly input: InputWarnings;
}

/**
 * One delivery of a message. The message is hidden from other consumers until `ack`, `nack` or `reject`. If
 * this process crashes, it is redelivered after its visibility timeout.
 */
export class Message<T = unknown> implements AsyncDisposable {
  readonly id: string;
  readonly queue: string;
  /** The payload. */
  readonly data: T;
  /** The ordering key that it was pushed with. */
  readonly key: string | undefined;
  /** The delivery count, including this delivery. */
  readonly deliveries: number;
  /** Fencing token for guarding writes: greater than that of every earlier delivery from this queue. */
  readonly fence: bigint;
  /** Why and when the message was dead-lettered; undefined unless it is a dead letter. */
  readonly death: Death | undefined;
  /** @internal */
  readonly hold: MessageLease;
  /** @internal The trace context of its push. */
  readonly metadata: string | undefined;
  /** @internal Whether this is the last attempt and the previous one may have crashed its process. */
  readonly needsIsolation: boolean;
  /** @internal */
  isSignalUsed = false;
  /** @internal The `backoff` of its consumer or queue. */
  backoffMs: number;
  private end: { readonly action: Settlement['action']; readonly done: Promise<boolean> } | undefined;

  /** @internal */
  constructor(
    private readonly origin: MessageOrigin,
    { delivery }: TimedDelivery,
    data: unknown,
    hold: MessageLease,
  ) {
    this.id = delivery.id;
    this.queue = origin.queue;
    this.data = data as T;
    this.key = decodeKey(delivery.key);
    this.deliveries = delivery.deliveries;
    this.fence = hold.grant.fence;
    this.death = delivery.death;
    this.hold = hold;
    this.backoffMs = origin.backoffMs;
    this.metadata = delivery.metadata;
    this.needsIsolation = delivery.afterTimeout === true && delivery.deliveries >= origin.maxDeliveries;
  }

  /**
   * Aborts with a `LockLostError` when this consumer loses the message or outlasts `shutdownTimeout`, and with a
   * `LockError` at the handler's `timeout`. `ack`, `nack` and `reject` never abort it.
   */
  get signal(): AbortSignal {
    this.origin.renewer.checkExpiry(this.hold);
    this.isSignalUsed = true;
    return this.hold.signal;
  }

  /** @internal Cheaper than creating the signal. */
  get isLost(): boolean {
    this.origin.renewer.checkExpiry(this.hold);
    return this.hold.state === 'lost';
  }

  /** Whether the message has been settled with `ack`, `nack` or `reject`. */
  get ended(): boolean {
    return this.end !== undefined;
  }

  /**
   * Acknowledges the message and deletes it from the queue.
   *
   * @returns false if this delivery had already ended: the message was redelivered or removed, or an earlier call that
   *   threw has settled it after all
   * @throws LockUnavailableError if the server did not confirm; retry, or the message may be redelivered
   */
  ack(): Promise<boolean> {
    return this.finish('ack');
  }

  /**
   * Reports a failure. The message returns to its original position after `delay`, or moves to the
   * dead-letter queue if this was its last allowed delivery. The message of `error` is then kept as `death.error`.
   * `delay` defaults to the `backoff` of the consumer or queue.
   *
   * @returns false if this delivery had already ended: the message was redelivered or removed, or an earlier call that
   *   threw has settled it after all
   * @throws LockUnavailableError if the server did not confirm; the message is redelivered after its visibility
   *   timeout at the latest
   */
  async nack(options: { readonly delay?: Duration; readonly error?: unknown } = {}): Promise<boolean> {
    options = readOptions('option of nack', options, NACK);
    this.origin.input.checkDurations('nack()', options);
    const delay = options.delay ?? redeliveryDelayMs(this.backoffMs, this.deliveries);
    return this.finish('nack', durationMs('delay', delay, DELAY), '', options.error);
  }

  /**
   * Moves the message to the dead-letter queue without further delivery attempts.
   *
   * @param reason a description stored with the dead letter. Default 'rejected'
   * @returns false if this delivery had already ended: the message was redelivered or removed, or an earlier call that
   *   threw has settled it after all
   * @throws LockUnavailableError if the server did not confirm; the message may be redelivered after its
   *   visibility timeout
   */
  async reject(reason = 'rejected'): Promise<boolean> {
    return this.finish('bury', 0, storedReasonOf(reason));
  }

  /**
   * Sets the visibility timeout, counted from now. Later renewals use the same duration.
   *
   * @returns false if this consumer no longer holds the message
   * @throws LockUnavailableError if the server did not confirm; the shorter of the two timeouts then applies
   */
  async extend(visibility: Duration): Promise<boolean> {
    const { hold, origin } = this;
    const visibilityMs = durationMs('visibility', visibility, VISIBILITY);
    origin.input.checkDurations('extend()', { visibility });
    if (this.end) return false;
    if (await origin.renewer.extend(hold, visibilityMs)) return true;
    if (hold.state !== 'held') return false;
    throw new LockUnavailableError(
      `Could not extend a message of the queue ${this.queue}: the server did not confirm it. Try again.`,
    );
  }

  /** Supports `await using`: returns the message to the queue unless it has been settled. Never throws. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.end) await this.nack().catch(() => false);
  }

  /** @internal Returns an unprocessed message without counting the delivery. */
  requeue(): void {
    this.origin.renewer.release(this.hold);
    this.end = { action: 'return', done: Promise.resolve(true) };
    this.origin.receiver.requeue(this.id, String(this.fence));
  }

  /** @internal Like `ack` and `nack`, but keeps retrying through an outage. */
  settle(action: 'ack' | 'nack', delayMs = 0, error?: unknown): Promise<boolean> {
    return this.finish(action, delayMs, '', error, true);
  }

  private finish(
    action: Settlement['action'],
    delayMs = 0,
    reason = '',
    error?: unknown,
    isRetried = false,
  ): Promise<boolean> {
    const { origin, hold, id, fence, end } = this;
    if (end) return end.action === action ? end.done : end.done.then(() => false);
    origin.renewer.checkExpiry(hold);
    origin.renewer.release(hold);
    const settlement = { action, id, fence: String(fence), delayMs, reason };
    const done = origin.receiver.settle(
      error === undefined ? settlement : { ...settlement, error: describe(error) },
      hold,
      isRetried,
      this.key !== undefined,
    );
    this.end = { action, done };
    done.then(
      (isApplied) => {
        if (!isApplied) origin.renewer.onSettlementRefused(hold);
      },
      () => {
        // an unconfirmed settlement may be retried
        this.end = undefined;
      },
    );
    return done;
  }
}

/** @throws LockConfigurationError unless the reason of a rejection is a string */
export function storedReasonOf(reason: unknown): string {
  if (typeof reason === 'string') return shorten(reason, MAX_REASON_LENGTH);
  throw new LockConfigurationError(
    `The reason passed to reject is ${show(reason)}; pass a string or omit it.`,
  );
}

function describe(error: unknown): string {
  return shorten(typeof error === 'string' ? error : describeForStorage(error).error, MAX_ERROR_LENGTH);
}

/** Also replaces lone surrogates, which cannot be sent. */
function shorten(text: string, length: number): string {
  return Buffer.from(abridge(withoutSecrets(text), length)).toString();
}
