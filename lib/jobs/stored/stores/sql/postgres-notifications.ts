import type { SqlLink } from '../../../../spi/server-link.js';
import { notificationTo, notifierOf, type Notify } from '../../../../storage/sql/notifications.js';
import type { ScheduleNotifications } from '../../schedule-store.js';

/** Wakes processes through the channel of their lock backend. An address is `channel|mark`. */
export class PostgresNotifications implements ScheduleNotifications {
  private readonly send: Notify;

  constructor(private readonly link: SqlLink) {
    this.send = notifierOf(link);
  }

  listen(wake: () => void): { readonly address: string; close(): void } {
    const subscription = this.link.listen({ receive: () => wake(), missed: () => wake() });
    const { channel, mark } = subscription;
    return { address: channel && `${channel}|${mark}`, close: () => subscription.close() };
  }

  notify(addresses: readonly string[]): Promise<void> {
    return this.send(addresses.map((address) => notificationTo(address)));
  }
}
