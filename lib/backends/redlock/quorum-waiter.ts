/** A waiting Redlock claim, with its queue entries on all nodes. */
import type { Timer } from '../../common/time/clock.js';
import type { Busy, Claim, Grant, PendingClaim } from '../../spi/lock-backend.js';
import { handoffGrant } from '../shared/handoff.js';
import type { Handoff } from '../shared/notification-router.js';
import type { QuorumContext } from './quorum-request.js';
import type { Refusal, Vote } from './voter.js';
import { backoffMs } from '../../common/time/backoff.js';

/** How long to wait for a majority of notifications after the first one. */
const NOTIFICATION_GRACE_MS = 2;
/** Delay after a split vote. The next waiter in the queue is notified sooner. */
const SPLIT_BACKOFF = { initialMs: 16, maxMs: 256 };
/** After this many consecutive split votes, nodes stop reserving the key for their queue head. */
const MAX_COORDINATED_SPLITS = 3;

/** A node's last refusal: its own time, and the local time at which the request was sent. */
interface RefusalTime {
  readonly atUs: number;
  readonly sentAtMs: number;
}

/**
 * A round is one attempt to get the votes of all nodes. A node that refuses it queues the waiter, and at the holder's
 * release either notifies the waiter or hands its vote straight to it. Votes from a majority are the lock, without a
 * further request. A new attempt may withdraw votes, so only the refusals and notifications of the current round count.
 */
export class QuorumWaiter implements PendingClaim {
  busy: Busy = {};
  /** @internal A vote that arrives after its attempt has failed is withdrawn, unless the lock has been won since. */
  isWon = false;
  private wake: (() => void) | undefined;
  /** The same on all nodes, so that their queues agree; '' until assigned. */
  private ticket = '';
  private readonly refusedBy = new Map<number, RefusalTime>();
  /** Nodes that have reserved the key or handed off their vote during this round. */
  private readonly notifiedBy = new Map<number, Handoff | undefined>();
  private timer: Timer | undefined;
  private splits = 0;

  constructor(
    private readonly context: QuorumContext,
    private readonly claim: Claim,
    private round: string,
    private readonly acquire: (claim: Claim, place: QuorumWaiter) => Promise<Grant | PendingClaim>,
  ) {}

  onHint(wake: () => void): void {
    this.wake = wake;
    const { voters } = this.context.quorum;
    voters.forEach((voter, index) => {
      const hint = (handedOver?: Handoff): void => this.onNotification(index, handedOver);
      voter.listen(this.claim.owner, { notify: hint, recordHeartbeat: () => undefined });
    });
  }

  retry(): Promise<Grant | PendingClaim> {
    return this.acquire(this.claim, this);
  }

  /** Returns a grant if a majority of the nodes has handed off its votes with the same fencing token. */
  takeOver(): Grant | undefined {
    for (const offer of this.notifiedBy.values()) {
      const leaseStartMs = offer && this.leaseStartOf(offer.fence);
      if (!offer || leaseStartMs === undefined) continue;
      const grant = handoffGrant(this.claim, offer.fence, leaseStartMs, this.context.clock.now());
      if (!grant) return undefined;
      this.win();
      const { quorum, staleEntries } = this.context;
      quorum.voters.forEach((_, index) => {
        if (!this.refusalBeforeHandoff(index, offer.fence))
          staleEntries.removeSoon(this.claim, Number(offer.fence), index);
      });
      return grant;
    }
    return undefined;
  }

  /**
   * A lease counts from before its request was sent, but a handoff has no request. Each node handed off its vote after
   * it had refused this waiter, so the earliest of those refused requests is a safe start.
   *
   * @returns undefined unless a majority has handed off its votes with this token
   */
  private leaseStartOf(fence: bigint): number | undefined {
    let count = 0;
    let sinceMs = Infinity;
    for (const index of this.notifiedBy.keys()) {
      const refused = this.refusalBeforeHandoff(index, fence);
      if (!refused) continue;
      count++;
      sinceMs = Math.min(sinceMs, refused.sentAtMs);
    }
    return count >= this.context.quorum.majority ? sinceMs : undefined;
  }

  /** Returns the node's last refusal, if the node has handed off its vote with this token since then. */
  private refusalBeforeHandoff(index: number, fence: bigint): RefusalTime | undefined {
    const offer = this.notifiedBy.get(index);
    const refused = this.refusedBy.get(index);
    // On Redlock, `aliveUntil` is the node's time of the handoff. If the node has refused this waiter after that time,
    // the message was delayed, and its vote is gone.
    return refused && offer?.fence === fence && (offer.aliveUntil ?? 0) > refused.atUs ? refused : undefined;
  }

  leave(): void {
    this.wake = undefined;
    this.timer?.clear();
    for (const voter of this.context.quorum.voters) voter.forget(this.claim.owner);
  }

  /** @internal */
  get queueTicket(): string | undefined {
    return this.ticket || undefined;
  }

  /** @internal The nodes disagree on the next waiter, so random backoff must decide. */
  get isSplitPersistent(): boolean {
    return this.splits >= MAX_COORDINATED_SPLITS;
  }

  /** @internal */
  win(): void {
    this.isWon = true;
    this.leave();
  }

  /** @internal Discards earlier responses, because the new attempt may win votes and withdraw them again. */
  beginRound(round: string): void {
    this.round = round;
    this.refusedBy.clear();
    this.notifiedBy.clear();
    this.timer?.clear();
  }

  /** @internal Records the refusals of an attempt. */
  refused(votes: readonly (Vote | undefined)[], round: string, sentAtMs: number): void {
    votes.forEach((vote, index) => {
      if (vote?.kind === 'no') this.recordRefusal(index, vote, round, sentAtMs);
    });
  }

  /** @internal Ignores late refusals from earlier rounds. */
  recordRefusal(index: number, { ticket, atUs }: Refusal, round: string, sentAtMs: number): void {
    if (round !== this.round || ticket === '') return;
    this.ticket ||= ticket;
    this.refusedBy.set(index, { atUs, sentAtMs });
  }

  /** @internal */
  waitForHolder(busy: Busy): this {
    this.busy = busy;
    this.splits = 0;
    return this;
  }

  /** @internal */
  backOffAfterSplit(): this {
    const maxDelayMs = backoffMs(SPLIT_BACKOFF, this.splits++);
    this.busy = { expiresInMs: ((1 + Math.random()) * maxDelayMs) / 2 };
    return this;
  }

  /**
   * Wakes the waiter when a majority has notified it. The other nodes may have chosen a different waiter and stay quiet,
   * so the first notification also wakes it, after a short delay.
   */
  private onNotification(index: number, handedOver: Handoff | undefined): void {
    const { quorum, clock } = this.context;
    const isNew = !this.notifiedBy.has(index);
    this.notifiedBy.set(index, handedOver);
    if (!isNew) return;
    if (this.notifiedBy.size === quorum.majority) {
      this.timer?.clear();
      this.wake?.();
    } else if (this.notifiedBy.size === 1) {
      this.timer?.clear();
      this.timer = clock.setTimer(() => this.wake?.(), NOTIFICATION_GRACE_MS * (1 + Math.random()), true);
    }
  }
}
