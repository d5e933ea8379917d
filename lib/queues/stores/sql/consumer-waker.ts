/** Wakes the consumers of SQL queues: with notifications on PostgreSQL, and otherwise by making them poll. */
import { randomBytes } from 'node:crypto';
import { evictOldest } from '../../../common/collections/evict-oldest.js';
import type { ChannelSubscription, SqlLink } from '../../../spi/server-link.js';
import { notificationTo, notifierOf, type Notify } from '../../../storage/sql/notifications.js';
import type { QueueListener, ReceiveResponse } from '../../queue-store.js';

/** Bounds of the poll interval when notifications are unavailable. At the upper one, the queue counts as idle. */
const MIN_POLL_MS = 10;
const MAX_POLL_MS = 250;
const MAX_POLLED_QUEUES = 10_000;

export class ConsumerWaker {
  private readonly subscription: ChannelSubscription;
  private readonly notify: Notify;
  private readonly nonce = randomBytes(6).toString('base64url');
  private notifications = 0;
  /** The current poll interval of each queue. */
  private readonly pollsMs = new Map<string, number>();

  constructor(
    link: SqlLink,
    private readonly listener: QueueListener,
  ) {
    this.notify = notifierOf(link);
    this.subscription = link.listen({
      // The suffix after the queue name only makes the notification unique.
      receive: (message) => listener.wake(message.slice(0, message.indexOf('#'))),
      missed: () => listener.wakeAll(),
    });
  }

  /** The address at which this process waits for a queue; '' if it has to poll. */
  addressOf(queue: string): string {
    const { channel, mark } = this.subscription;
    return channel && `${channel}|${mark}${queue}`;
  }

  /** Notifies waiting consumers of a committed change. The suffix tells the notifications apart, since equal ones are merged. */
  async wake(addresses: readonly string[]): Promise<void> {
    const notifications = addresses
      .filter((address) => address !== '')
      .map((address) => notificationTo(address, `#${this.nonce}${++this.notifications}`));
    if (notifications.length > 0) await this.notify(notifications);
  }

  /** Wakes this process's consumers when the server has no notifications. */
  wakeLocal(queue: string): void {
    if (this.subscription.channel !== '') return;
    this.pollsMs.delete(queue);
    this.listener.wake(queue);
  }

  /** Sets the next poll of a process without notifications, which backs off while the queue stays empty. */
  withPolling(queue: string, response: ReceiveResponse, wanted: number): ReceiveResponse {
    if (this.subscription.channel !== '') return response;
    const { taken, nextMs } = response;
    const pollMs = taken.length > 0 ? MIN_POLL_MS : (this.pollsMs.get(queue) ?? MIN_POLL_MS);
    if (pollMs >= MAX_POLL_MS) return { ...response, isIdle: true };
    this.pollsMs.set(queue, taken.length < wanted ? 1.5 * pollMs : pollMs);
    evictOldest(this.pollsMs, MAX_POLLED_QUEUES);
    return { ...response, nextMs: Math.min(nextMs, pollMs) };
  }

  close(): void {
    this.subscription.close();
  }
}
