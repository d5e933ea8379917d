import { randomBytes } from 'node:crypto';
import { BackendError } from '../../../spi/backend-error.js';
import { NotificationRouter } from '../../shared/notification-router.js';
import type { RedisNode } from '../client/redis-client.js';
import type { Subscription, Listener } from './subscription.js';
import { messageOf } from '../redis-error.js';

/**
 * Routes the notifications of all locks from one subscription. It opens at startup, not with the first waiter, so that
 * holders learn of evictions and no notification is missed while subscribing.
 */
export class RedisNotifications extends NotificationRouter implements Listener {
  /** Private to this backend; scripts read it from queue entries and holder records. */
  readonly channel = `interlock:${randomBytes(16).toString('base64url')}`;
  private subscription: Subscription | undefined;

  /** A failure is only reported, because waiters fall back to polling. */
  async open(subscription: Subscription): Promise<void> {
    this.subscription = subscription;
    await subscription.open();
  }

  /** The dedicated connections of the subscription. */
  connections(): readonly RedisNode[] {
    return this.subscription?.connections() ?? [];
  }

  /** Call after a command connection has reconnected. */
  refresh(): void {
    this.subscription?.refresh();
  }

  async close(): Promise<void> {
    this.forgetAll();
    await this.subscription?.close();
  }

  restored(): void {
    // The reconnect of a shared connection has already triggered revalidation.
    if (!this.subscription?.shared) this.context.revalidate();
    this.wakeAll();
  }

  denied(reason: unknown): void {
    const message = `Redis denies subscribing to channels "interlock:*", so waiting falls back to polling (${messageOf(reason)}).`;
    this.context.report(new BackendError(message, 'denied', { cause: reason }));
  }
}
