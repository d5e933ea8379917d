import type { Clock } from '../../../common/time/clock.js';
import { setResponseTimer } from '../../../common/time/timeouts.js';
import type { DriverClient } from './driver.js';

const queues = new WeakMap<DriverClient, PoolQueue>();

/**
 * Lets requests wait for a connection of a user-supplied client before their timeout starts. In the driver's queue, they
 * would time out just after being sent, and each would leave a session running on the server.
 */
export class PoolQueue {
  private readonly waiters = new Set<() => void>();

  private constructor(private free: number) {}

  static of(client: DriverClient): PoolQueue {
    let queue = queues.get(client);
    // A pool size of 0 means unlimited. The change stream occupies one connection.
    if (!queue)
      queues.set(client, (queue = new PoolQueue((client.options.maxPoolSize || Infinity) - 1 || 1)));
    return queue;
  }

  /** Takes a free connection. Call {@link leave} after a success. */
  tryEnter(): boolean {
    if (this.free === 0) return false;
    this.free--;
    return true;
  }

  /** Like {@link tryEnter}, for the next connection that becomes free within `limitMs`. */
  wait(clock: Clock, limitMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const settle = (isAdmitted = true): void => {
        this.waiters.delete(settle);
        timer.clear();
        resolve(isAdmitted);
      };
      const timer = setResponseTimer(clock, () => settle(false), limitMs);
      this.waiters.add(settle);
    });
  }

  leave(): void {
    const [next] = this.waiters;
    if (next) next();
    else this.free++;
  }
}
