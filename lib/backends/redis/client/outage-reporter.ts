import type { BackendContext } from '../../../spi/lock-backend.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { RedisClient } from './redis-client.js';

/** Reports a lost connection once per outage. Without a listener, ioredis would print every failed attempt. */
export class OutageReporter {
  constructor(
    private readonly context: BackendContext,
    private readonly address: string,
  ) {}

  watch(client: RedisClient, what: string): void {
    let reported = false;
    client.on('ready', () => (reported = false));
    client.on('error', (error: Error) => {
      if (reported) return;
      reported = true;
      const message = `${what} to Redis at ${this.address} is down, reconnecting: ${error.message}`;
      // Its cause is left out: ioredis attaches the command that failed, and with it the password.
      this.context.report(new BackendError(message, 'unknown', { node: this.address }));
    });
  }
}
