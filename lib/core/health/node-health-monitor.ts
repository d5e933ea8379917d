import { backoffMs } from '../../common/time/backoff.js';
import type { NodeHealth } from '../../spi/lock-backend.js';
import type { Clock, Timer } from '../../common/time/clock.js';
import type { LockEvent, LockEvents } from '../telemetry/events.js';

const POLL_BACKOFF = { initialMs: 1_000, maxMs: 15_000 };

/**
 * Emits `node-up` and `node-down` when a server's state changes. Sends nothing while healthy; after an error it polls
 * with exponential backoff until all servers are up.
 */
export class NodeHealthMonitor {
  private readonly down = new Set<string>();
  private timer: Timer | undefined;
  private checks = 0;
  private stopped = false;
  /** An error occurred, and no check since has found all servers up. */
  private isSuspicious = false;
  private lastCleanupFailed = false;

  /** @param check queries all servers and passes the result to `update`; never rejects */
  constructor(
    private readonly events: LockEvents,
    private readonly clock: Clock,
    private readonly check: () => Promise<unknown>,
  ) {}

  /** Records the current status of all servers. */
  update(nodes: readonly NodeHealth[]): void {
    if (this.stopped) return;
    const present = new Set(nodes.map(({ node }) => node));
    // A server that was removed is neither up nor down.
    for (const node of this.down) if (!present.has(node)) this.down.delete(node);
    for (const health of nodes) this.compare(health);
    if (this.down.size === 0 && this.isSuspicious) {
      this.isSuspicious = false;
      this.events.log?.allWell();
    }
    this.scheduleNext();
  }

  /** Treats cleanup results as evidence of server health. */
  notice({ type }: LockEvent): void {
    if (type === 'cleanup-owed') this.suspect();
    else if (type !== 'cleanup-paid') return;
    // A success is informative only after a failure.
    else if (this.lastCleanupFailed) this.checkRecovery();
    this.lastCleanupFailed = type === 'cleanup-owed';
  }

  /** Schedules a check after an error that a server may have caused. */
  suspect(): void {
    if (this.stopped) return;
    this.isSuspicious = true;
    this.timer ??= this.clock.setTimer(
      () => void this.checkNow(),
      backoffMs(POLL_BACKOFF, this.checks),
      true,
    );
  }

  /** Checks immediately after a sign of recovery. */
  checkRecovery(): void {
    if (!this.isSuspicious || this.stopped) return;
    this.timer?.clear();
    void this.checkNow();
  }

  stop(): void {
    this.stopped = true;
    this.timer?.clear();
    this.timer = undefined;
  }

  private async checkNow(): Promise<void> {
    this.timer = undefined;
    this.checks++;
    await this.check();
    this.scheduleNext();
  }

  private scheduleNext(): void {
    if (this.down.size > 0 || this.isSuspicious) this.suspect();
    else this.checks = 0;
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
