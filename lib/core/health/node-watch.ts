import type { NodeHealth } from '../../spi/lock-backend.js';
import type { Clock, Timer } from '../../common/clock.js';
import type { LockEvent, LockEvents } from '../events.js';

const FIRST_PAUSE_MS = 1_000;
const LONGEST_PAUSE_MS = 15_000;

/**
 * Remembers how the servers were, and tells of each change. While all is well it asks nothing; when something went
 * wrong, it looks, and goes on looking until all are up again.
 */
export class NodeWatch {
  private readonly down = new Set<string>();
  private timer: Timer | undefined;
  private pauseMs = FIRST_PAUSE_MS;
  private stopped = false;
  /** Something went wrong, and not all servers have been found to be up since. */
  private isSuspicious = false;
  /** The last clean-up was not done. */
  private owes = false;

  /** @param look asks all servers, and has the answer told to `see`; never rejects */
  constructor(
    private readonly events: LockEvents,
    private readonly clock: Clock,
    private readonly look: () => Promise<unknown>,
  ) {
    events.watch = this;
  }

  /** All servers behind the backend, as they were found just now. */
  see(nodes: readonly NodeHealth[]): void {
    if (this.stopped) return;
    const present = new Set(nodes.map(({ node }) => node));
    // one that left for good is neither up nor down
    for (const node of this.down) if (!present.has(node)) this.down.delete(node);
    for (const health of nodes) this.compare(health);
    if (this.down.size === 0 && this.isSuspicious) {
      this.isSuspicious = false;
      this.events.log?.allWell();
    }
    this.lookAgain();
  }

  /** What a clean-up comes to says something of its server. */
  notice({ type }: LockEvent): void {
    if (type === 'cleanup-owed') this.suspect();
    else if (type !== 'cleanup-paid') return;
    // most are done at once, and say nothing new
    else if (this.owes) this.hope();
    this.owes = type === 'cleanup-owed';
  }

  /** Something went wrong, and a server may be why. */
  suspect(): void {
    if (this.stopped) return;
    this.isSuspicious = true;
    this.timer ??= this.clock.setTimer(() => void this.lookNow(), this.pauseMs, true);
  }

  /** Something works again, and perhaps all does. */
  hope(): void {
    if (!this.isSuspicious || this.stopped) return;
    this.timer?.clear();
    void this.lookNow();
  }

  stop(): void {
    this.stopped = true;
    this.timer?.clear();
    this.timer = undefined;
  }

  private async lookNow(): Promise<void> {
    this.timer = undefined;
    this.pauseMs = Math.min(LONGEST_PAUSE_MS, this.pauseMs * 2);
    await this.look();
    this.lookAgain();
  }

  private lookAgain(): void {
    if (this.down.size > 0 || this.isSuspicious) this.suspect();
    else this.pauseMs = FIRST_PAUSE_MS;
  }

  private compare({ node, role, state, error = 'it is down' }: NodeHealth): void {
    if (state === 'up') {
      if (this.down.delete(node)) this.events.alert({ type: 'node-up', node, role });
    } else if (!this.down.has(node)) {
      this.down.add(node);
      this.events.alert({ type: 'node-down', node, role, error });
    }
  }
}
