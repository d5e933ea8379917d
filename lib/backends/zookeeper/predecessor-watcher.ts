/** Watches the znodes that block a waiter. */
import type { Clock } from '../../common/time/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import { holdersOf, blockerOf, type PredecessorListener } from '../shared/queue-order.js';
import { removeWatch, getData } from './client/requests.js';
import { Code, isRejection } from './client/zookeeper-failure.js';
import type { LockTree } from './lock-tree.js';
import type { LockNode } from './node-name.js';

/** Waiters also poll, because a proxy can lose events. */
const RECHECK_MS = 500;

/** The first exclusive waiter also watches its own node, so that it can acquire without a read. */
export class PredecessorWatcher {
  private watched: string | undefined;
  private watchedAtMs = Infinity;
  /** The path of the waiter's own node, while it is watched. */
  private own: string | undefined;
  /** The server has confirmed the watch on `own`. */
  private isNext = false;

  constructor(
    private readonly tree: LockTree,
    private readonly clock: Clock,
    private readonly listener: PredecessorListener,
  ) {}

  /**
   * @param at the waiter's position
   * @param own the name of its node
   * @returns false if the blocker is already gone
   */
  async watch(
    { key, mode }: Claim,
    waitQueue: readonly LockNode[],
    at: number,
    own?: string,
  ): Promise<boolean> {
    const { tree } = this;
    const node = blockerOf(waitQueue, at);
    const path = tree.pathOf(key, node?.name);
    if (path !== this.watched) this.unwatch();
    this.watched = path;
    this.watchedAtMs = this.clock.now();
    if (node) {
      if (at === 1 && mode === 'exclusive' && own !== undefined) this.watchOwn(tree.pathOf(key, own));
      const found = await tree.read(key, node.name, this.onEvent);
      // The predecessor acquired and touched its node before this watch was set.
      const hasNotified = mode === 'permits' && node.mode === 'permits' && found?.node.stat.version !== 0;
      return found !== undefined && !hasNotified;
    }
    const now = await tree.watchQueue(key, this.onEvent);
    return holdersOf(now).every(({ name }) => name !== own);
  }

  /** Checks that the blocker still exists, which takes one request instead of several. */
  recheck({ mode }: Claim): void {
    const { tree, clock, watched } = this;
    if (clock.now() - this.watchedAtMs <= RECHECK_MS) return;
    this.watchedAtMs = clock.now();
    if (mode === 'permits' || watched === undefined) return this.listener.onChange();
    // Connection errors are ignored, because a disconnection triggers a read anyway.
    tree.session.call(getData(watched)).catch((error: unknown) => {
      if (isRejection(error, Code.noNode)) this.listener.onChange();
    });
  }

  stop(): void {
    this.unwatch();
    this.unwatchOwn();
  }

  private readonly onEvent = (isGone: boolean): void => {
    if (isGone && this.isNext) this.listener.onUnblocked();
    else this.listener.onChange();
  };

  private readonly onOwnEvent = (): void => {
    this.own = undefined;
    this.isNext = false;
    this.listener.onChange();
  };

  private unwatch(): void {
    if (this.watched !== undefined) this.tree.session.unwatch(this.watched, this.onEvent);
    this.watched = undefined;
  }

  private watchOwn(path: string): void {
    const { session, canRemoveWatches } = this.tree;
    if (!canRemoveWatches || path === this.own) return;
    this.unwatchOwn();
    this.own = path;
    session.watch(path, this.onOwnEvent);
    session.call(getData(path, true)).then(
      () => (this.isNext = this.own === path),
      () => this.unwatchOwn(),
    );
  }

  /** Call before deleting the node, to avoid a needless event. */
  private unwatchOwn(): void {
    const { own, tree } = this;
    this.own = undefined;
    this.isNext = false;
    if (own === undefined) return;
    // The server keeps one watch per path and session.
    if (tree.session.unwatch(own, this.onOwnEvent))
      tree.session.call(removeWatch(own)).catch(() => undefined);
  }
}
