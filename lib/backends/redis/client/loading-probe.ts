import type { Clock, Timer } from '../../../common/time/clock.js';
import { parseInfo } from '../servers/redis-server-info.js';
import { isCluster, type RedisClient } from './redis-client.js';

/**
 * Finds out whether a connection is slow to become ready because Redis is loading its data. The ready check of ioredis
 * waits for that without an error or event, but lets INFO through.
 */
export class LoadingProbe {
  isLoading = false;
  private readonly timer: Timer;

  constructor(client: RedisClient, clock: Clock, delayMs: number) {
    // If the probe fails, the connection's own error or timeout is reported.
    this.timer = clock.setTimer(() => void this.probe(client).catch(() => undefined), delayMs, true);
  }

  cancel(): void {
    this.timer.clear();
  }

  private async probe(client: RedisClient): Promise<void> {
    if (!isCluster(client) && client.status === 'connect')
      this.isLoading = parseInfo(await client.info()).loading;
  }
}
