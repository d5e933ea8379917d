import type { Claim, LockBackend } from '../../spi/lock-backend.js';
import { byServer } from '../by-server.js';
import type { Clock, Timer } from '../../common/clock.js';
import type { Calls } from '../outcome.js';

/** So many places show life as often as any; the more there are, the less often each of them does. */
const CROWD = 1_000;

/** One who stands in the server's line. */
export interface Waiter {
  readonly claim: Claim;
  /** When the server last heard of it; undefined while it is asking, is going to after a failure, or is done. */
  readonly heardOfMs: number | undefined;
  /** The server knows of it still. */
  seen(atMs: number): void;
  /** Asks again by itself. */
  attempt(): void;
}

/**
 * Shows life for all who wait on the servers of one service: one timer and, every poll interval, one call to each server,
 * however many keys are waited for. Whoever may have a chance, or was not answered for, asks by itself. If all did, 5,000
 * keys would be 17,000 claims a second.
 */
export class Heartbeat {
  private readonly waiting = new Set<Waiter>();
  private timer: Timer | undefined;
  /** Servers that have not answered yet. */
  private readonly calling = new Set<unknown>();

  constructor(
    private readonly clock: Clock,
    private readonly backend: LockBackend,
    private readonly calls: Calls,
  ) {}

  /** Whether the backend can do that; else everybody polls. */
  get isSupported(): boolean {
    return this.backend.stay !== undefined;
  }

  /** How long each place may go without a sign of life. */
  get pauseMs(): number {
    const { pollMs, longestPollMs = pollMs } = this.backend.traits;
    return Math.min(longestPollMs, pollMs * Math.max(1, this.waiting.size / CROWD));
  }

  add(waiter: Waiter): void {
    this.waiting.add(waiter);
    this.timer ??= this.clock.setTimer(this.tick, this.backend.traits.pollMs);
  }

  delete(waiter: Waiter): void {
    this.waiting.delete(waiter);
  }

  stop(): void {
    this.timer?.clear();
    this.timer = undefined;
  }

  private readonly tick = (): void => {
    this.timer = undefined;
    if (this.waiting.size === 0) return;
    const { pollMs } = this.backend.traits;
    this.timer = this.clock.setTimer(this.tick, pollMs);
    const heardOfByMs = this.clock.now() - pollMs / 2;
    const silent: Waiter[] = [];
    for (const waiter of this.waiting) if ((waiter.heardOfMs ?? Infinity) <= heardOfByMs) silent.push(waiter);
    for (const [server, part] of byServer(this.backend, silent, ({ claim }) => claim.key))
      if (!this.calling.has(server)) void this.call(server, part);
  };

  private async call(server: unknown, silent: readonly Waiter[]): Promise<void> {
    const { backend, pauseMs } = this;
    const { pollMs } = backend.traits;
    const sentAtMs = this.clock.now();
    const claims = silent.map(({ claim }) => claim);
    this.calling.add(server);
    const outcome = await this.calls.outcome(async () => backend.stay?.(claims, pauseMs));
    this.calling.delete(server);
    const answers: readonly unknown[] = outcome.ok && Array.isArray(outcome.value) ? outcome.value : [];
    silent.forEach((waiter, index) => {
      // who has asked meanwhile knows better
      if ((waiter.heardOfMs ?? Infinity) > sentAtMs) return;
      // as if it had been later: it is due a poll after that
      if (answers[index] === false) waiter.seen(sentAtMs + pauseMs - pollMs);
      else waiter.attempt();
    });
  }
}
