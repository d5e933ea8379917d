import type { Clock } from '../../common/clock.js';
import type { Claim } from '../../spi/lock-backend.js';
import { holdersOf, blockerOf } from '../shared/queue-order.js';
import { removeWatch, getData } from './client/requests.js';
import { Code, isRejection } from './client/zookeeper-failure.js';
import type { LockTree } from './lock-tree.js';
import type { LockNode } from './node-name.js';

/** An event may be lost where something stands between us and the servers: whoever waits looks by itself after that. */
const RECHECK_MS = 500;

/** Who is told. */
export interface PredecessorListener {
  /** The one who was before it has gone, its own node has not, and nobody else is in the way. */
  onUnblocked(): void;
  /** Something happened, and only a look tells what it means. */
  onChange(): void;
}

/** What one who waits looks out for: the node in its way, and its own one while it comes next. */
export class PredecessorWatcher {
  private watched: string | undefined;
  private watchedAtMs = Infinity;
  /** The node whose end is not to go unnoticed when the way is clear. */
  private own: string | undefined;
  /** The servers have said that they tell of that. */
  private isNext = false;

  constructor(
    private readonly tree: LockTree,
    private readonly clock: Clock,
    private readonly listener: PredecessorListener,
  ) {}

  /**
   * @param at its place in the line
   * @param own the name of its node
   * @returns false when there is nothing in the way any more
   */
  async watch(
    { key, mode }: Claim,
    waitQueue: readonly LockNode[],
    at: number,
    own?: string,
  ): Promise<boolean> {
    const { tree } = this;
    const { node } = blockerOf(waitQueue, at);
    const path = tree.pathOf(key, node?.name);
    if (path !== this.watched) this.unwatch();
    this.watched = path;
    this.watchedAtMs = this.clock.now();
    if (node) {
      if (at === 1 && mode === 'exclusive' && own !== undefined) this.watchOwn(tree.pathOf(key, own));
      const found = await tree.read(key, node.name, this.onEvent);
      // it has come in, and told so before anybody listened
      const hasNotified = mode === 'permits' && node.mode === 'permits' && found?.node.stat.version !== 0;
      return found !== undefined && !hasNotified;
    }
    const now = await tree.watchQueue(key, this.onEvent);
    return holdersOf(now).every(({ name }) => name !== own);
  }

  /** Whether what it watches is there still: one small question, where a whole look would be several. */
  recheck({ mode }: Claim): void {
    const { tree, clock, watched } = this;
    if (clock.now() - this.watchedAtMs <= RECHECK_MS) return;
    this.watchedAtMs = clock.now();
    if (mode === 'permits' || watched === undefined) return this.listener.onChange();
    // without an answer there is no connection, and when there is one again it looks anyway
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

  /** Before it is removed: else the servers would tell us of that. */
  private unwatchOwn(): void {
    const { own, tree } = this;
    this.own = undefined;
    this.isNext = false;
    if (own === undefined) return;
    // the servers have one watch for all of a session
    if (tree.session.unwatch(own, this.onOwnEvent))
      tree.session.call(removeWatch(own)).catch(() => undefined);
  }
}
