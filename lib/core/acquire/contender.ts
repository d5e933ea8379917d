import {
  isGrant,
  type Busy,
  type Claim,
  type Grant,
  type LockMode,
  type Place,
} from '../../spi/lock-backend.js';
import { forgetAbort, onceAborted } from '../../common/abort.js';
import type { Errand, Gate, Turn } from '../gate.js';
import type { Timer } from '../../common/clock.js';
import { deadlineOf } from '../lease/hold.js';
import { turnsOf, type Legacy } from '../lease/turns.js';
import type { Arena, Asker, Entrant } from './arena.js';
import { handedOver, isAnswer, leave, NO_ANSWER, OTHER_CLOCK } from './foreign-answers.js';
import type { Line, LineMember } from './line.js';
import type { Terms } from '../options.js';
import { failureOf, type Call, type Failure, type Outcome } from '../outcome.js';
import type { Waiter } from './heartbeat.js';
import { Pace } from './pace.js';
import type { Verdict } from './verdict.js';

/** How long past the wait a first claim may still be answered. */
const GRACE_MS = 200;
/** Clocks that read closer together than that are taken for one. */
const CLOCK_GRAIN_MS = 1;
/** Who is in the way is asked anew after so many polls, though the heartbeat shows life at each of them. */
const POLLS_A_REFRESH = 10;

/**
 * One request for one key, until it is granted or given up: claim, take a place, and ask again at each hint, at
 * the holder's expiry and at the poll interval. A hint is never trusted; an answer of the server decides.
 */
export class Contender implements Entrant, LineMember, Call<Grant | Place>, Errand, Waiter {
  failure: Failure | undefined;
  /** In the arena's list. */
  before: Entrant | undefined;
  after: Entrant | undefined;
  private made: Claim | undefined;
  private settled = false;
  /** It asks, or waits for its turn to do so. */
  private inFlight = false;
  private readonly gate: Gate;
  /** Where it waits for its turn to ask; nothing was sent then. */
  private turn: Turn | undefined;
  /** A hint came while an answer was awaited; that answer may be older than the hint. */
  private hinted = false;
  /** This process freed the key while an answer was awaited. */
  private freedHere = false;
  /** Claims beside the head of the line, and leaves no trace when busy. */
  private beside = false;
  private uncertain = false;
  private place: Place | undefined;
  private heardAtMs = 0;
  private answered = false;
  private pace: Pace | undefined;
  private deadlineTimer: Timer | undefined;
  private retryTimer: Timer | undefined;
  private onAbort: (() => void) | undefined;

  constructor(
    private readonly arena: Arena,
    readonly line: Line,
    readonly name: string,
    readonly terms: Terms,
    readonly startMs: number,
    private readonly waitMs: number,
    readonly asker: Asker,
  ) {
    this.gate = arena.gates.of(line.key);
  }

  get mode(): LockMode {
    return this.terms.mode;
  }

  get pattern(): string | undefined {
    return this.terms.pattern;
  }

  /** A single try has none: it may take as long as any call. */
  get deadlineMs(): number {
    return this.waitMs === 0 ? Infinity : this.startMs + this.waitMs;
  }

  /** Made when it is first sent: thousands may wait for their turn until then. */
  get claim(): Claim {
    const { arena, line, terms, startMs } = this;
    this.made ??= arena.claimOf(line.key, terms, this.waitMs > 0 && !this.beside, startMs);
    return this.made;
  }

  /** True once the server said that it has to wait. */
  get waits(): boolean {
    return this.answered;
  }

  get busy(): Busy | undefined {
    return this.place?.busy;
  }

  /** To be called at `startMs`. */
  start(): void {
    const { signal } = this.terms;
    if (signal) {
      this.onAbort = () => this.conclude({ kind: 'aborted', reason: signal.reason as unknown });
      onceAborted(signal, this.onAbort);
    }
    this.line.enter();
    this.arena.contenders.add(this);
    this.enter();
  }

  /** Called by the line when it becomes the head. */
  takeTurn(delayMs: number): void {
    if (delayMs > 0) this.retryIn(Math.max(delayMs, turnsOf(this.terms)));
    else this.attempt();
  }

  inherit(legacy: Legacy): boolean {
    const isUnasked = !this.inFlight && !this.place && !this.failure && !this.settled;
    if (!isUnasked || !legacy.suits(this.terms)) return false;
    const grant = legacy.take(this.arena.clock.now());
    this.conclude({ kind: 'granted', grant, uncertain: false, legacy });
    return true;
  }

  giveUpIfOver(): boolean {
    if (this.arena.clock.now() < this.deadlineMs) return false;
    this.onDeadline();
    return true;
  }

  /** This process freed the key. Useless when the server told us of somebody ahead. */
  hintFromHere(): void {
    if (this.inFlight) this.freedHere = true;
    else if (!this.place || this.isNext(this.place)) this.attempt();
  }

  get heardOfMs(): number | undefined {
    // one that backs off from a failure shows life by asking again
    if (!this.place || (this.inFlight && !this.turn) || this.settled || this.failure) return undefined;
    return this.heardAtMs;
  }

  seen(atMs: number): void {
    this.heardAtMs = atMs;
  }

  close(): void {
    this.conclude({ kind: 'closed' });
  }

  send(): Promise<Grant | Place> {
    return this.place ? this.place.retry() : this.arena.backend.claim(this.claim);
  }

  go(nowMs: number): void {
    this.turn = undefined;
    this.hinted = false;
    this.freedHere = false;
    this.arena.calls.make(this, nowMs, this.timeoutMs(nowMs));
  }

  giveUp(failure: Failure): void {
    this.turn = undefined;
    this.hear(failure);
  }

  onOutcome(outcome: Outcome<Grant | Place>): void {
    this.gate.leave(outcome);
    // Callers that abort before the call timeout must not hide an unresponsive server.
    if (this.settled && !outcome.ok && outcome.certainty === 'unknown') this.recordFailure(outcome.error);
    this.hear(outcome);
  }

  private hear(outcome: Outcome<Grant | Place>): void {
    this.inFlight = false;
    if (this.settled) return;
    if (!outcome.ok) return this.onFailure(outcome);
    if (!isAnswer(outcome.value)) return this.onFailure(NO_ANSWER);
    this.failure = undefined;
    if (isGrant(outcome.value)) this.onGrant(outcome.value);
    else this.onPlace(outcome.value);
  }

  private enter(): void {
    if (this.waitMs === 0) return this.attempt(this.startMs);
    if (this.line.admitsBeside(this.mode)) {
      this.beside = true;
      this.attempt(this.startMs);
    } else if (!this.line.join(this)) {
      this.armDeadline();
    } else if (this.line.isHeld && turnsOf(this.terms) > 0) {
      // it may have the key from one of its own, sooner than from the server
      this.armDeadline();
      this.retryIn(this.terms.turnsMs);
    } else {
      this.attempt(this.startMs);
    }
  }

  /** Once it is certain to wait: most requests are granted by the first answer, which has a limit of its own. */
  private armDeadline(): void {
    if (this.deadlineTimer || this.settled || this.waitMs === Infinity) return;
    const leftMs = this.deadlineMs - this.arena.clock.now();
    this.deadlineTimer = this.arena.clock.setTimer(() => this.onDeadline(), leftMs);
  }

  attempt(nowMs = this.arena.clock.now()): void {
    if (this.settled) return;
    if (this.inFlight && !this.turn) {
      this.hinted = true;
      return;
    }
    this.inFlight = true;
    const grant = this.place?.takeOver && handedOver(this.place);
    if (grant) return this.hear({ ok: true, value: grant });
    if (this.turn) return;
    const { retryTimer } = this;
    this.turn = this.gate.enter(this, this.place !== undefined, nowMs);
    retryTimer?.clear();
  }

  private timeoutMs(nowMs: number): number {
    const { callTimeoutMs } = this.arena;
    if (this.waitMs === 0) return callTimeoutMs;
    // most are asked for at once, so all of their time is left
    if (nowMs === this.startMs && this.waitMs + GRACE_MS >= callTimeoutMs) return callTimeoutMs;
    return Math.max(1, Math.min(callTimeoutMs, this.deadlineMs + GRACE_MS - nowMs));
  }

  private onGrant(grant: Grant): void {
    const { ttlMs } = grant.claim;
    const nowMs = this.arena.clock.now();
    if (grant.sentAtMs > nowMs + CLOCK_GRAIN_MS) return this.onFailure(OTHER_CLOCK);
    if (nowMs < deadlineOf(grant.sentAtMs, ttlMs)) {
      this.arena.requests.succeeded(this.gate, this.name);
      this.conclude({ kind: 'granted', grant, uncertain: this.uncertain });
      this.arena.fences?.granted(this.name, grant, this.startMs, nowMs);
      return;
    }
    this.uncertain = true;
    const error = new Error(`it was granted, but the response took longer than the ttl of ${ttlMs} ms`);
    this.recordFailure(error);
    this.conclude({ kind: 'unavailable', certainty: 'denied', error });
  }

  private onPlace(place: Place): void {
    this.arena.requests.succeeded(this.gate, this.name);
    if (this.waitMs === 0) return this.conclude({ kind: 'busy', busy: place.busy });
    const isFirst = !this.answered;
    this.answered = true;
    this.waitIn(place);
    // last, because whoever listens may abort this wait, or free the key
    if (isFirst && !this.settled) this.arena.waits(this);
  }

  private waitIn(place: Place): void {
    this.heardAtMs = this.arena.clock.now();
    if (this.heardAtMs >= this.deadlineMs) {
      this.place = place;
      return this.onDeadline();
    }
    this.armDeadline();
    if (this.beside) return this.fallIn();
    this.place = place;
    const deafness = this.listen(place);
    if (deafness) return this.onFailure(deafness);
    const isHinted = this.hinted || (this.freedHere && this.isNext(place));
    const pace = (this.pace ??= new Pace());
    const pauseMs = isHinted ? pace.afterHintMs() : pace.afterAnswerMs(place.busy, this.pollMs());
    if (pauseMs === 0) this.attempt();
    else this.retryIn(pauseMs);
  }

  /** Backends may be anybody's, so this may throw. What rejects later is a hint that got lost, which is legal. */
  private listen(place: Place): Failure | undefined {
    // what it hints at once counts like a hint that came before the answer
    this.inFlight = true;
    try {
      const listening: unknown = place.onHint(() => this.attempt());
      if (listening instanceof Promise) listening.catch(() => undefined);
      return undefined;
    } catch (thrown) {
      return failureOf(thrown);
    } finally {
      this.inFlight = false;
    }
  }

  /** As far as we were told. */
  private isNext({ busy }: Place): boolean {
    return (busy.ahead ?? 0) === 0;
  }

  /** How long until it asks by itself, without a reason. */
  private pollMs(): number {
    const { heartbeat, backend } = this.arena;
    if (!heartbeat.isSupported) return backend.traits.pollMs;
    heartbeat.add(this);
    return POLLS_A_REFRESH * heartbeat.pauseMs;
  }

  /** From beside the line into it. */
  private fallIn(): void {
    this.beside = false;
    this.made = { ...this.claim, queue: true };
    if (this.line.join(this)) this.attempt();
  }

  private recordFailure({ message }: Error): void {
    this.arena.requests.failed(this.gate, message, this.name);
  }

  private onFailure(failure: Failure): void {
    this.recordFailure(failure.error);
    this.failure = failure;
    if (failure.certainty === 'unknown') this.uncertain = true;
    const isOver = this.arena.clock.now() >= this.deadlineMs;
    if (this.waitMs === 0 || isOver || failure.isFinal) return this.concludeUnavailable(failure);
    this.armDeadline();
    if (this.beside) return this.fallIn();
    this.retryIn((this.pace ??= new Pace()).afterFailureMs());
  }

  private retryIn(delayMs: number): void {
    this.retryTimer?.clear();
    this.retryTimer = this.arena.clock.setTimer(() => this.attempt(), delayMs);
  }

  private onDeadline(): void {
    const { turn } = this;
    // a first claim whose answer is due any moment gets its grace: that answer says why
    if (this.inFlight && !turn && !this.answered && !this.failure) return;
    const failure = this.failure ?? this.line.news.failure;
    if (failure) return this.concludeUnavailable(failure);
    const busy = this.busy ?? this.line.news.busy;
    const unsent = turn && !busy ? this.gate.progressOf(turn) : undefined;
    this.conclude({ kind: 'busy', busy: busy ?? {}, unsent });
  }

  private concludeUnavailable({ certainty, error }: Failure): void {
    this.conclude({ kind: 'unavailable', certainty, error });
  }

  private conclude(verdict: Verdict): void {
    if (this.settled) return;
    this.settled = true;
    this.deadlineTimer?.clear();
    this.retryTimer?.clear();
    const { signal } = this.terms;
    if (signal && this.onAbort) forgetAbort(signal, this.onAbort);
    const wasSent = this.inFlight && !this.turn;
    if (this.turn) this.gate.withdraw(this.turn);
    if (verdict.kind === 'granted') {
      this.line.granted(verdict.grant.claim);
    } else if (wasSent || this.uncertain || this.place) {
      this.arena.abandon(this.name, this.claim);
    }
    this.arena.contenders.delete(this);
    if (this.place) this.arena.heartbeat.delete(this);
    if (this.place && verdict.kind !== 'granted') leave(this.place);
    this.line.leave(this);
    this.arena.decided(this, verdict);
  }
}
