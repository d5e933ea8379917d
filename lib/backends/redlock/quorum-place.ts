import type { Timer } from '../../common/clock.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { handoffGrant } from '../shared/handoff.js';
import type { Handoff } from '../shared/notification-router.js';
import type { Assembly } from './poll.js';
import type { Refusal, Vote } from './voter.js';

/** How long a few hints wait for more of them. */
const MORE_HINTS_MS = 2;
/**
 * Between a split vote and the next try: up to so long the first time, and twice as long each time it happens again. Whoever comes
 * next is told sooner.
 */
const FIRST_PAUSE_MS = 16;
/** After so many split votes in a row nobody is told any more. */
const MOST_AGREEMENTS = 3;
const LONGEST_PAUSE_MS = 256;

/** When a node refused it last: by its own clock, and when it had been asked by ours. */
interface Refused {
  readonly atUs: number;
  readonly sentAtMs: number;
}

/** A claim that has to wait: its places in the lines of the nodes. */
export class QuorumPlace implements Place {
  busy: Busy = {};
  /** @internal It has the lock: votes for it are kept, also those of tries that came to nothing. */
  isWon = false;
  private wake: (() => void) | undefined;
  /** The same at all nodes, so that their lines are in one order; '' until it has one. */
  private ticket = '';
  private readonly refusedBy = new Map<number, Refused>();
  /** The nodes that keep the key for it, as far as it was told since it asked last, and the votes that came with that. */
  private readonly hinted = new Map<number, Handoff | undefined>();
  private timer: Timer | undefined;
  private splits = 0;

  /**
   * @param round which of its tries was sent last
   * @param ask tries again
   */
  constructor(
    private readonly assembly: Assembly,
    private readonly claim: Claim,
    private round: string,
    private readonly ask: (claim: Claim, place: QuorumPlace) => Promise<Grant | Place>,
  ) {}

  onHint(wake: () => void): void {
    this.wake = wake;
    const { voters } = this.assembly.panel;
    voters.forEach((voter, nth) => {
      const hint = (handedOver?: Handoff): void => this.hear(nth, handedOver);
      voter.listen(this.claim.owner, { notify: hint, recordHeartbeat: () => undefined });
    });
  }

  retry(): Promise<Grant | Place> {
    return this.ask(this.claim, this);
  }

  /**
   * The lock, when a majority has passed its votes on to this claim. Each had refused it before, so their leases began behind
   * the question that they refused.
   */
  takeOver(): Grant | undefined {
    for (const given of this.hinted.values()) {
      const stoodAtMs = given && this.majoritySinceMs(given.fence);
      if (!given || stoodAtMs === undefined) continue;
      const grant = handoffGrant(this.claim, given.fence, stoodAtMs, this.assembly.clock.now());
      if (grant) this.win();
      return grant;
    }
    return undefined;
  }

  /** From when the votes count that came with that fence; undefined when they are no majority. */
  private majoritySinceMs(fence: bigint): number | undefined {
    let count = 0;
    let sinceMs = Infinity;
    this.hinted.forEach((given, nth) => {
      const refused = this.refusedBy.get(nth);
      // a message may be late, and the vote lost again by then
      const counts = refused && given?.fence === fence && (given.aliveUntil ?? 0) > refused.atUs;
      if (!counts) return;
      count++;
      sinceMs = Math.min(sinceMs, refused.sentAtMs);
    });
    return count >= this.assembly.panel.majority ? sinceMs : undefined;
  }

  leave(): void {
    this.wake = undefined;
    this.timer?.clear();
    for (const voter of this.assembly.panel.voters) voter.forget(this.claim.owner);
  }

  /** @internal Of its places in the lines; undefined as long as it has none. */
  get lineTicket(): string | undefined {
    return this.ticket || undefined;
  }

  /** @internal The nodes do not agree on who comes next: chance has to decide. */
  get isAtOdds(): boolean {
    return this.splits >= MOST_AGREEMENTS;
  }

  /** @internal */
  win(): void {
    this.isWon = true;
    this.leave();
  }

  /** @internal It may be given what it was refused, and have to give that back: what was said before means nothing then. */
  begin(round: string): void {
    this.round = round;
    this.refusedBy.clear();
    this.hinted.clear();
    this.timer?.clear();
  }

  /** @internal What the nodes have said to a try that was sent then; nothing new when another one has been sent since. */
  refused(answers: readonly (Vote | undefined)[], round: string, sentAtMs: number): void {
    answers.forEach((vote, nth) => {
      if (vote?.kind === 'no') this.note(nth, vote, round, sentAtMs);
    });
  }

  /** @internal The same of one node, which may come late. */
  note(nth: number, { ticket, atUs }: Refusal, round: string, sentAtMs: number): void {
    if (round !== this.round || ticket === '') return;
    this.ticket ||= ticket;
    this.refusedBy.set(nth, { atUs, sentAtMs });
  }

  /** @internal It has to wait for somebody. */
  keep(busy: Busy): this {
    this.busy = busy;
    this.splits = 0;
    return this;
  }

  /** @internal Nobody got it: each of those who want it waits for a hint, or for a time that is his own. */
  keepAfterSplit(): this {
    const longestMs = Math.min(LONGEST_PAUSE_MS, FIRST_PAUSE_MS * 2 ** this.splits++);
    this.busy = { expiresInMs: ((1 + Math.random()) * longestMs) / 2 };
    return this;
  }

  /** One node alone is not enough; the others say the same in a moment, unless they keep the key for somebody else. */
  private hear(nth: number, handedOver: Handoff | undefined): void {
    const { panel, clock } = this.assembly;
    const isNew = !this.hinted.has(nth);
    this.hinted.set(nth, handedOver);
    if (!isNew) return;
    if (this.hinted.size === panel.majority) {
      this.timer?.clear();
      this.wake?.();
    } else if (this.hinted.size === 1) {
      this.timer?.clear();
      this.timer = clock.setTimer(() => this.wake?.(), MORE_HINTS_MS * (1 + Math.random()), true);
    }
  }
}
