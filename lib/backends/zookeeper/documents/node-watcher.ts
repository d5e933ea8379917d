import type { Timer } from '../../../common/time/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { exists, removeWatch } from '../client/requests.js';
import type { Session } from '../client/session.js';
import { Code, isRejection } from '../client/zookeeper-failure.js';
import type { DocumentClient } from './document-client.js';

/**
 * Watches a node that need not exist. A ZooKeeper watch ends with its first event or its connection, so it is set
 * again each time. Notifying after that also covers the changes in between.
 */
export class NodeWatcher {
  private session: Session | undefined;
  private retry: Timer | undefined;
  private failures = 0;
  private isStopped = false;
  private readonly onEvent = (): void => void this.arm();

  constructor(
    private readonly client: DocumentClient,
    private readonly path: string,
    private readonly onChange: () => void,
  ) {
    void this.arm();
  }

  stop(): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.retry?.clear();
    // This fails only if the watch has already ended.
    if (this.session?.unwatch(this.path, this.onEvent) && this.client.canRemoveWatches)
      this.session.call(removeWatch(this.path)).catch(() => undefined);
  }

  private async arm(): Promise<void> {
    this.retry?.clear();
    try {
      const session = await this.client.session();
      if (this.isStopped) return;
      this.session = session;
      session.watch(this.path, this.onEvent);
      await session.call(exists(this.path, true));
    } catch (error) {
      // Callers also poll, and their reads report the failure.
      if (!isRejection(error, Code.noNode)) return this.retryLater();
    }
    this.failures = 0;
    if (!this.isStopped) this.onChange();
  }

  private retryLater(): void {
    this.retry?.clear();
    if (this.isStopped || this.client.isClosed) return;
    this.retry = this.client.clock.setTimer(this.onEvent, reconnectDelayMs(++this.failures), true);
  }
}
