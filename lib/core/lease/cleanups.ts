import type { Clock, Timer } from '../../common/clock.js';
import type { LockEvents } from '../events.js';
import type { Gates } from '../gates.js';

const SIDE_BY_SIDE = 32;
/** Of those that failed before, so many are enough to find out whether the server still fails. */
const PROBES = 4;
const FIRST_BACKOFF_MS = 50;
const LONGEST_BACKOFF_MS = 2_000;

interface Cleanup {
  /** As its callers wrote it, and as the server has it. */
  readonly name: string;
  readonly key: string;
  /** After that the server has forgotten it by itself. */
  readonly untilMs: number;
  readonly pay: () => Promise<unknown>;
  /** The round in which it was tried last. */
  round: number;
}

/**
 * What may have been left behind on the server: an acquisition or a release whose outcome is unknown. Each
 * is cleaned up in the background until that succeeds, or until the ttl has done it.
 *
 * A new cleanup is tried at once, whatever else fails: another shard, or another key, may be well. What fails is
 * tried again in rounds with growing pauses between them, each cleanup once a round.
 */
export class Cleanups {
  /** To be tried; those that failed in this round are behind the others. */
  private readonly owed = new Set<Cleanup>();
  private readonly inFlight = new Set<Cleanup>();
  private round = 0;
  private backoffMs = 0;
  private timer: Timer | undefined;
  private closed = false;
  private readonly settled: (() => void)[] = [];

  constructor(
    private readonly clock: Clock,
    private readonly gates: Gates,
    private readonly events: LockEvents,
  ) {}

  get size(): number {
    return this.owed.size + this.inFlight.size;
  }

  owe(name: string, key: string, lastsMs: number, pay: () => Promise<unknown>): void {
    if (this.closed) return;
    const cleanup: Cleanup = { name, key, untilMs: this.clock.now() + lastsMs, pay, round: this.round };
    if (this.inFlight.size < SIDE_BY_SIDE) return void this.pay(cleanup);
    cleanup.round = -1;
    this.owed.add(cleanup);
  }

  /** Resolves when nothing is owed any more, or after `limitMs`; what is left then is left to the ttl. */
  async drain(limitMs: number): Promise<void> {
    if (this.size > 0) {
      await new Promise<void>((resolve) => {
        const timer = this.clock.setTimer(resolve, limitMs);
        this.settled.push(() => {
          timer.clear();
          resolve();
        });
        this.startRound(SIDE_BY_SIDE);
      });
    }
    this.closed = true;
    this.timer?.clear();
    if (this.size > 0) this.events.alert({ type: 'cleanups-left', count: this.size });
    this.owed.clear();
  }

  private startRound(most: number): void {
    this.timer?.clear();
    this.timer = undefined;
    this.round++;
    const nowMs = this.clock.now();
    for (const cleanup of this.owed) if (nowMs >= cleanup.untilMs) this.forgive(cleanup);
    this.payMore(most);
  }

  /** Tries those whose turn in this round has not been, up to so many side by side. */
  private payMore(most: number): void {
    for (const cleanup of this.owed) {
      if (cleanup.round === this.round || this.inFlight.size >= most) break;
      this.owed.delete(cleanup);
      cleanup.round = this.round;
      void this.pay(cleanup);
    }
    this.tellIfSettled();
  }

  private async pay(cleanup: Cleanup): Promise<void> {
    this.inFlight.add(cleanup);
    const outcome = await this.gates.outcome(cleanup.key, cleanup.pay);
    this.inFlight.delete(cleanup);
    if (outcome.ok) {
      this.backoffMs = 0;
      this.events.alert({ type: 'cleanup-paid', key: cleanup.name });
      this.payMore(SIDE_BY_SIDE);
    } else if (outcome.isFinal) {
      this.forgive(cleanup);
      this.payMore(SIDE_BY_SIDE);
    } else {
      this.events.alert({ type: 'cleanup-owed', key: cleanup.name, error: outcome.error });
      if (this.closed) return;
      this.owed.add(cleanup);
      this.pause();
    }
  }

  /** Until the next round, longer after each that did not pay anything. */
  private pause(): void {
    if (this.timer) return;
    this.backoffMs = Math.min(LONGEST_BACKOFF_MS, Math.max(FIRST_BACKOFF_MS, this.backoffMs * 2));
    this.timer = this.clock.setTimer(() => this.startRound(PROBES), this.backoffMs, true);
  }

  private forgive(cleanup: Cleanup): void {
    this.owed.delete(cleanup);
    this.events.alert({ type: 'cleanup-expired', key: cleanup.name });
  }

  private tellIfSettled(): void {
    if (this.size > 0) return;
    this.backoffMs = 0;
    for (const tell of this.settled.splice(0)) tell();
  }
}
