import { nextTick } from '../common/native-scheduling.js';
import { forgetAbort, onceAborted } from '../common/abort.js';
import { LinkedList, type Link } from '../common/linked-list.js';
import type { Failure, Outcome } from '../core/outcome.js';
import type { Timer } from '../common/clock.js';
import { unavailable } from './push-line.js';
import type { QueueReporter } from './queue-reporter.js';
import { MAX_RESPONSE_BYTES, type ResolvedQueue } from './queue-settings.js';
import type { Delivery, Ending, QueueStore, Served } from './queue-store.js';
import { Sender, type Office } from './sender.js';
import { Standing } from './standing.js';

/** How often a queue is looked at while nothing is told of it, for the case that a message about it was lost. */
const LOOK_MS = 5_000;
/** After a step that came to nothing. */
const PAUSE_MS = 250;
/** So much goes with one step: a script holds up everybody on the server. */
const MOST_ENDINGS = 200;
const MOST_TAKEN = 100;
/** Bounded, because a settlement that the server always refuses would fail every receive sent with it. */
const MAX_RETRY_MS = 300_000;

/** What somebody wants from a queue. */
export interface Order {
  readonly most: number;
  readonly visibilityMs: number;
  /** `Infinity`: until `signal` aborts. */
  readonly waitMs: number;
  readonly signal: AbortSignal | undefined;
  /** Whether it is renewed, and may have a part of its time behind it when it comes. */
  readonly renew: boolean;
}

/** A message for whoever asked, and when the step was sent that took it: from then on its time counts here. */
export interface Handed {
  readonly delivery: Delivery;
  readonly sentAtMs: number;
}

interface Slip {
  readonly ending: Ending;
  /** Whether to resend it after a failed request, because it has no caller that could. */
  readonly isRetried: boolean;
  firstFailureMs?: number;
  settle(outcome: Outcome<Served>, counted: boolean | undefined): void;
}

class Taker implements Link<Taker> {
  before: Taker | undefined;
  after: Taker | undefined;
  /** The round in which the server was asked for it. */
  round = 0;
  /** Whether the server has said that there was nothing. */
  wasAnswered = false;
  /** The next answer will do, whatever it is. */
  isImpatient: boolean;
  private timer: Timer | undefined;
  private readonly onAbort = (): void =>
    this.end(() => {
      this.reject(this.order.signal?.reason);
      this.tellLeft();
    });

  constructor(
    readonly order: Order,
    private readonly line: LinkedList<Taker>,
    private readonly resolve: (handed: readonly Handed[]) => void,
    readonly reject: (reason: unknown) => void,
    private readonly tellLeft: () => void,
  ) {
    this.isImpatient = order.waitMs === 0;
    line.add(this);
    if (order.signal) onceAborted(order.signal, this.onAbort);
  }

  limit(timer: Timer): void {
    this.timer = timer;
  }

  give(handed: readonly Handed[]): void {
    this.end(() => this.resolve(handed));
  }

  fail(error: Error): void {
    this.end(() => this.reject(error));
  }

  private end(tell: () => void): void {
    if (!this.line.delete(this)) return;
    this.timer?.clear();
    if (this.order.signal) forgetAbort(this.order.signal, this.onAbort);
    tell();
  }
}

/**
 * What a process takes from one queue, and gives back to it. One step is under way at a time, and has all that came together
 * meanwhile: an ack and the take that follows it are one step.
 */
export class Desk {
  private readonly sender: Sender;
  private slips: Slip[] = [];
  /** Failed settlements. They precede the next receive, which would otherwise redeliver their messages. */
  private readonly retries: Slip[] = [];
  private readonly flushListeners: (() => void)[] = [];
  private readonly takers = new LinkedList<Taker>();
  private isBusy = false;
  /** Each reason to ask for all who wait begins another one. */
  private round = 1;
  /** There was a hint; when nobody waits any more, it has to go on to another process. */
  private isWoken = false;
  private timer: Timer | undefined;
  private servedAtMs = -Infinity;
  private readonly standing = new Standing();
  /** Why the last step came to nothing. */
  private trouble: Outcome<unknown> | undefined;

  constructor(
    private readonly store: QueueStore,
    private readonly queue: ResolvedQueue,
    private readonly office: Office,
    name: string,
    private readonly reporter: QueueReporter,
  ) {
    this.sender = new Sender(office, name);
  }

  /**
   * Empty when nothing came within the wait.
   *
   * @throws LockUnavailableError when the server did not say
   * @throws the reason of the signal
   */
  take(order: Order): Promise<readonly Handed[]> {
    if (order.signal?.aborted) return Promise.reject(order.signal.reason as Error);
    return new Promise((resolve, reject) => {
      const taker = new Taker(order, this.takers, resolve, reject, this.leave);
      this.limit(taker, taker.isImpatient ? 2 * this.office.calls.limitMs : order.waitMs);
      this.begin();
    });
  }

  private limit(taker: Taker, ms: number): void {
    if (ms < Infinity) taker.limit(this.office.clock.setTimer(() => this.giveUp(taker), ms));
  }

  /** @throws LockUnavailableError when the server did not say whether it counts */
  end(ending: Ending, isRetried: boolean): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const settle = (outcome: Outcome<Served>, counted: boolean | undefined): void => {
        if (counted !== undefined) resolve(counted);
        else reject(unavailable(`${ending.how} a message of the queue ${this.queue.name}`, outcome));
      };
      this.slips.push({ ending, isRetried, settle });
      this.begin();
    });
  }

  /** There may be something. */
  readonly ask = (): void => {
    this.round++;
    this.isWoken = true;
    this.begin();
  };

  /** The server has taken a message for whoever waits here. One with which nobody can begin comes again with the next answer. */
  accept(delivery: Delivery, visibilityMs: number): void {
    const { standing, takers } = this;
    if (!standing.isNew(delivery.fence)) return;
    const { first } = takers;
    const sentAtMs = standing.countsFromMs(visibilityMs, this.office.clock.now());
    const isFor = first !== undefined && takesByHand(first) && first.order.visibilityMs === visibilityMs;
    if (!isFor || sentAtMs === undefined) return this.ask();
    standing.accept(delivery);
    first.give([{ delivery, sentAtMs }]);
    // the server thinks that nobody waits here any more
    if (takers.size === 0) return;
    this.round++;
    this.begin();
  }

  /** Somebody does not wait any more. Others had better not be kept waiting by what the server would tell us. */
  private readonly leave = (): void => {
    if (this.takers.size === 0) this.reporter.clear();
    if (this.takers.size > 0 || !this.standing.wish || this.office.closed.aborted) return;
    this.isWoken = true;
    this.begin();
  };

  /** Nothing happens here, and the server has nothing more to tell of who has waited here. */
  get isIdle(): boolean {
    const isQuiet = !this.isBusy && this.takers.size === 0 && this.retries.length === 0;
    return isQuiet && this.office.clock.now() - this.servedAtMs > 2 * LOOK_MS;
  }

  /** Resolves when the server has all settlements and cancellations; undefined if nothing is pending. */
  flush(): Promise<void> | undefined {
    if (!this.isBusy && this.retries.length === 0) return undefined;
    return new Promise((resolve) => {
      this.flushListeners.push(resolve);
    });
  }

  /** Rejects pending receives. */
  cancel(reason: Error): void {
    if (this.takers.size === 0) return;
    for (const taker of this.takers.toArray()) taker.fail(reason);
    this.leave();
  }

  /** Rejects everything that is pending. Call after the context's `closed` signal has aborted. */
  close(): void {
    const error = this.office.closed.reason as Error;
    this.timer?.clear();
    this.cancel(error);
    for (const { settle } of this.retries.splice(0))
      settle({ ok: false, certainty: 'unknown', error }, undefined);
  }

  private begin(): void {
    if (this.isBusy) return;
    this.isBusy = true;
    nextTick(this.work);
  }

  /** Behind all that runs in this turn, which may want more. */
  private readonly work = (): void => {
    const hasUpdates = this.slips.length > 0 || this.isWoken;
    if (!hasUpdates && this.retries.length === 0)
      while (this.flushListeners.length > 0) this.flushListeners.pop()?.();
    this.isBusy = hasUpdates || this.nextTakers().length > 0;
    if (this.isBusy) void this.office.root.runInAsyncScope(this.serve, this);
  };

  private async serve(): Promise<void> {
    const { store, queue, office, standing } = this;
    if (this.retries.length > 0) this.slips = [...this.retries.splice(0), ...this.slips];
    const slips = this.slips.slice(0, MOST_ENDINGS);
    this.slips = this.slips.slice(MOST_ENDINGS);
    this.isWoken = false;
    const overflow = this.slips.length;
    const hasMoreRetries = this.slips[0]?.firstFailureMs !== undefined;
    const takers = hasMoreRetries ? [] : this.nextTakers();
    for (const taker of takers) taker.round = this.round;
    const visibilityMs = takers[0]?.order.visibilityMs ?? queue.visibilityMs;
    const wanted = takers.reduce((sum, { order }) => sum + order.most, 0);
    const waits = takers.some(({ isImpatient }) => !isImpatient);
    const byHand = waits && takers.every(takesByHand);
    const leaves = this.takers.size === 0 && standing.wish !== undefined;
    const service = {
      endings: slips.map(({ ending }) => ending),
      take: Math.min(wanted, MOST_TAKEN),
      maxBytes: MAX_RESPONSE_BYTES,
      visibilityMs,
      waits,
      lookMs: LOOK_MS,
      byHand,
      seen: standing.seen,
      leaves,
      ...(leaves && standing.wish),
    };
    const sentAtMs = office.clock.now();
    standing.begin(sentAtMs, waits ? { visibilityMs, byHand } : undefined);
    const outcome = await this.sender.send((mark) => store.serve(mark, queue, service));
    this.servedAtMs = office.clock.now();
    this.trouble = outcome.ok ? undefined : outcome;
    if (outcome.ok) {
      slips.forEach(({ settle }, nth) => settle(outcome, outcome.value.ended[nth]));
      if (leaves) standing.wish = undefined;
      const taken = standing.end(sentAtMs, outcome.value);
      this.handOut({ ...outcome.value, taken }, sentAtMs, visibilityMs);
      if (takers.length > 0) this.lookLater(outcome.value, service.take, takers);
      this.reporter.served(outcome.value);
    } else {
      this.failSettlements(slips, outcome);
      // these have waited as long as those that were sent
      this.failSettlements(this.slips.splice(0, overflow), { ...outcome, certainty: 'denied' });
      this.regret(outcome, takers);
    }
    nextTick(this.work);
  }

  private failSettlements(slips: readonly Slip[], failure: Failure): void {
    const { clock, closed } = this.office;
    const nowMs = clock.now();
    for (const slip of slips) {
      slip.firstFailureMs ??= nowMs;
      if (slip.isRetried && !closed.aborted && nowMs - slip.firstFailureMs < MAX_RETRY_MS)
        this.retries.push(slip);
      else slip.settle(failure, undefined);
    }
  }

  /** What nobody waits for any more goes back, as if it had not been taken. */
  private handOut({ taken }: Served, sentAtMs: number, visibilityMs: number): void {
    let from = 0;
    for (const taker of this.takers.toArray()) {
      if (from === taken.length) break;
      if (taker.order.visibilityMs !== visibilityMs) continue;
      const part = taken.slice(from, from + taker.order.most);
      from += part.length;
      taker.give(part.map((delivery) => ({ delivery, sentAtMs })));
    }
    for (const { id, fence } of taken.slice(from)) this.handBack(id, fence);
  }

  /** Nobody has begun with it. */
  handBack(id: string, fence: string): void {
    const settle = (): void => undefined;
    this.slips.push({
      ending: { how: 'return', id, fence, delayMs: 0, reason: '' },
      isRetried: true,
      settle,
    });
    this.begin();
  }

  private lookLater({ taken, nextMs, more }: Served, wanted: number, asked: readonly Taker[]): void {
    this.reporter.clear();
    if (more || taken.length >= wanted) return void this.round++;
    for (const taker of asked) {
      taker.wasAnswered = true;
      if (taker.isImpatient) taker.give([]);
    }
    this.askIn(Math.min(nextMs, LOOK_MS));
  }

  private askIn(delayMs: number): void {
    this.timer?.clear();
    const isNeeded = this.takers.size > 0 || this.retries.length > 0;
    this.timer = isNeeded ? this.office.clock.setTimer(this.ask, delayMs, true) : undefined;
  }

  /** Those who are to be asked for, and want it for the same time as the first of them. */
  private nextTakers(): readonly Taker[] {
    const due = this.takers.toArray().filter(({ round }) => round < this.round);
    return due.filter(({ order }) => order.visibilityMs === due[0]?.order.visibilityMs);
  }

  private regret(outcome: Failure, takers: readonly Taker[]): void {
    for (const taker of takers) if (taker.isImpatient) taker.fail(this.whyNot(outcome));
    if (this.office.closed.aborted) return;
    // a limited wait reports the failure to its caller
    if (this.takers.toArray().some(({ order }) => order.waitMs === Infinity))
      this.reporter.receiveFailed(outcome);
    this.askIn(PAUSE_MS);
  }

  /** Its wait is over. */
  private giveUp(taker: Taker): void {
    const { trouble } = this;
    if (taker.wasAnswered && !trouble) return taker.give([]);
    if (taker.isImpatient || trouble) return taker.fail(this.whyNot(trouble));
    // it was shorter than an answer takes, or the answer is there and has not been read
    taker.isImpatient = true;
    this.limit(taker, Math.max(0, this.office.calls.limitMs - taker.order.waitMs));
  }

  private whyNot(outcome: Outcome<unknown> | undefined): Error {
    const what = `take from the queue ${this.queue.name}`;
    const silence = new Error('the server did not respond in time');
    return unavailable(what, outcome ?? { ok: false, certainty: 'denied', error: silence });
  }
}

function takesByHand({ order }: Taker): boolean {
  return order.most === 1 && order.renew;
}
