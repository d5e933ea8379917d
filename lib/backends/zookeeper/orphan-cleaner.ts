import { Backoff } from '../../common/time/backoff.js';
import type { Timer } from '../../common/time/clock.js';
import { getEphemerals, isUnimplemented } from './client/requests.js';
import { ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import { keyOfName, ownerIdOf, parseNode } from './node-name.js';
import type { SessionClaimRegistry } from './session-claim-registry.js';

/**
 * Deletes the nodes of a session that belong to no claim. A restore from backup brings released nodes back,
 * and they would block their keys for as long as this process keeps the session alive. A restore cannot
 * always be detected, so this runs after every reconnection.
 */
export class OrphanCleaner {
  private retry: Timer | undefined;
  private readonly backoff = new Backoff({ initialMs: 250, maxMs: 600_000 });
  private isStopped = false;

  constructor(private readonly registry: SessionClaimRegistry) {}

  /** Never rejects. Respects a pending backoff, because the request may be what closes the connection. */
  async run(): Promise<void> {
    if (this.isStopped || this.retry) return;
    try {
      if (await this.clean()) this.backoff.reset();
      else this.retryLater();
    } catch (error) {
      // ZooKeeper 3.5 cannot list the nodes of a session
      if (isUnimplemented(error)) this.stop();
      // without a connection, the next reconnection starts another run
      else if (!(error instanceof ZookeeperConnectionLoss) || error.wasSent) this.retryLater();
    }
  }

  stop(): void {
    this.isStopped = true;
    this.retry?.clear();
  }

  /** Returns false if a request in flight leaves the ownership of a node undecided. */
  private async clean(): Promise<boolean> {
    const { tree } = this.registry;
    const paths = await tree.session.call(getEphemerals(tree.folder));
    // no await between this lookup and the deletions: a later claim must reach the server after them
    const owned = new Set<string>();
    const undecided = new Set<string>();
    for (const { claim, nodeName, isBusy, isUncertain } of this.registry.values()) {
      if (nodeName !== undefined) owned.add(tree.pathOf(claim.key, nodeName));
      if (isBusy || isUncertain) undecided.add(`${claim.key} ${ownerIdOf(claim.owner)}`);
    }
    let isComplete = true;
    const deletions: Promise<unknown>[] = [];
    for (const path of paths) {
      const [parent = '', name = ''] = path.split('/').slice(-2);
      const key = keyOfName(parent);
      const node = parseNode(name);
      if (key === undefined || !node || owned.has(path)) continue;
      if (undecided.has(`${key} ${node.ownerId}`)) isComplete = false;
      else deletions.push(tree.remove(key, name));
    }
    await Promise.all(deletions);
    return isComplete;
  }

  private retryLater(): void {
    if (this.isStopped) return;
    const delayMs = this.backoff.nextMs();
    const run = (): void => {
      this.retry = undefined;
      void this.run();
    };
    this.retry ??= this.registry.clock.setTimer(run, delayMs, true);
  }
}
