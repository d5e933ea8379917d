import type { HandedOver } from '../hints.js';
import type { Busy, Claim } from '../../../spi/lock-backend.js';

/** How often the first of a line asks: at first, and after a while. */
const FIRST_FROM_MS = 4;
const FIRST_TO_MS = 40;
/** That grows with the time since something moved: after a second another 50 ms do not matter. */
const OF_STILLNESS = 1 / 20;
/** Of more lines than that, each still one is asked for less often: they have signs of life to learn by as well. */
const CROWD = 100;
/** The others have to wait for those ahead anyway: for each of them half of what a turn took lately, up to so much. */
const OF_A_TURN = 1 / 2;
const MOST_FOR_EACH_MS = 8;
/** Of what it would be, where waiters are woken. */
const WHERE_WOKEN = 4;
/** Where nothing moved yet. */
const FIRST_TURN_MS = 16;
/** The server counts no further, and nobody waits for longer than if so many were ahead. */
const FAR = 8;

/** Who waits; `busy` is what its last claim was answered. */
export interface Waiter {
  readonly busy: Busy;
  hint(handedOver?: HandedOver): void;
}

export interface Waiting {
  readonly claim: Claim;
  readonly waiter: Waiter;
  /** How many of all processes were before it, when that was last heard. */
  ahead: number;
  /** A hint was given, and nothing was asked since. */
  hinted: boolean;
}

/** All the lines that are asked for. */
export interface Crowd {
  readonly size: number;
  /** Whether somebody wakes this process when one of them moves. */
  readonly isWoken: boolean;
}

/** Those of this process who wait for one key, and when to ask for them: at the pace at which their line moves. */
export class PolledLine {
  dueAtMs = Infinity;
  private readonly waiting = new Map<string, Waiting>();
  private turnMs = FIRST_TURN_MS;

  constructor(
    private movedAtMs: number,
    private readonly crowd: Crowd,
  ) {}

  get isEmpty(): boolean {
    return this.waiting.size === 0;
  }

  /** It has just been told to wait. */
  enter(claim: Claim, waiter: Waiter, nowMs: number): void {
    const { ahead = 0 } = waiter.busy;
    const before = this.waiting.get(claim.owner);
    if (before) this.stands(before, ahead, nowMs);
    this.waiting.set(claim.owner, { claim, waiter, ahead, hinted: false });
    this.askSoon(ahead, nowMs);
  }

  leave(owner: string): void {
    this.waiting.delete(owner);
  }

  /** It followed its hint, and waits on. */
  asked(owner: string, nowMs: number): void {
    const one = this.waiting.get(owner);
    if (!one?.hinted) return;
    one.hinted = false;
    this.askSoon(one.ahead, nowMs);
  }

  has(one: Waiting): boolean {
    return this.waiting.get(one.claim.owner) === one;
  }

  find(owner: string): Waiting | undefined {
    return this.waiting.get(owner);
  }

  /** Those whose turn may be next, and those who may come in beside others. */
  foremost(): Waiting[] {
    const far = this.leastAhead + FAR;
    return [...this.waiting.values()].filter(
      ({ claim, ahead, hinted }) => !hinted && (ahead <= far || claim.mode !== 'exclusive'),
    );
  }

  stands(one: Waiting, ahead: number, nowMs: number): void {
    if (ahead < one.ahead) this.moved(nowMs, one.ahead - ahead);
    one.ahead = ahead;
  }

  /** So many had their turn, or left. */
  moved(nowMs: number, places = 1): void {
    this.turnMs = (this.turnMs + (nowMs - this.movedAtMs) / places) / 2;
    this.movedAtMs = nowMs;
  }

  /** When to ask again, unless there is a reason to do so sooner. */
  plan(nowMs: number): void {
    this.askSoon(this.leastAhead, nowMs);
  }

  private get leastAhead(): number {
    let least = Infinity;
    for (const { ahead, hinted } of this.waiting.values()) if (!hinted) least = Math.min(least, ahead);
    return least;
  }

  /** For one with so many ahead; `Infinity` is nobody. */
  private askSoon(ahead: number, nowMs: number): void {
    if (ahead === Infinity) return;
    const firstToMs = FIRST_TO_MS * Math.max(1, this.crowd.size / CROWD);
    const firstMs = Math.min(firstToMs, Math.max(FIRST_FROM_MS, (nowMs - this.movedAtMs) * OF_STILLNESS));
    const eachMs = Math.min(MOST_FOR_EACH_MS, this.turnMs * OF_A_TURN);
    const pauseMs = (firstMs + Math.min(FAR, ahead) * eachMs) * (0.75 + Math.random() / 2);
    this.dueAtMs = Math.min(this.dueAtMs, nowMs + pauseMs * (this.crowd.isWoken ? WHERE_WOKEN : 1));
  }
}
