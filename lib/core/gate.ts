import { AsyncResource } from 'node:async_hooks';
import { BackendError } from '../spi/backend-error.js';
import type { Clock, Timer } from '../common/clock.js';
import { LinkedList, type Link } from '../common/linked-list.js';
import type { Failure, Outcome } from './outcome.js';

/** So many steps that wait are told of, and each doubling of that. */
const FIRST_CROWD = 1_000;
/** As after any deadline: what has been answered may not have been read yet. */
const ANSWERS_IN_HAND_MS = 0;
/** Deadlines that are closer together are seen to in one go. */
const GRAIN_MS = 5;

/** Something that is to be asked of a server. */
export interface Errand {
  /** There is room: it is sent in this call. `leave` has to follow once that has come to something. */
  go(nowMs: number): void;
  /** It is not going to be sent. */
  giveUp(failure: Failure): void;
  /** Until when it may wait for its turn; default: as long as the server does anything. */
  readonly deadlineMs?: number;
  /** Its deadline has passed. */
  giveUpIfOver?(): void;
}

/** The progress of a request in the local request queue. */
export interface Progress {
  /** How many of the requests ahead of it have started. */
  readonly begun: number;
  readonly ahead: number;
}

/** The place of an errand that cannot be sent yet. It goes on as a part of whatever it was asked for by. */
export class Turn extends AsyncResource implements Link<Turn> {
  before: Turn | undefined;
  after: Turn | undefined;

  constructor(
    readonly errand: Errand,
    readonly line: LinkedList<Turn>,
    readonly sinceMs: number,
    readonly begunBefore: number,
    readonly ahead: number,
  ) {
    super('nestjs-interlock.turn');
  }
}

/**
 * Lets so many steps go to one server at a time, and keeps the others here: what has been sent can neither be taken back
 * nor overtaken. What ends something goes before what begins something; renewals and signs of life do not come by here.
 */
export class Gate {
  private inFlight = 0;
  private begun = 0;
  private answeredAtMs = -Infinity;
  private denial: Failure | undefined;
  private readonly endings = new LinkedList<Turn>();
  private readonly beginnings = new LinkedList<Turn>();
  private timer: Timer | undefined;
  private timerAtMs = Infinity;
  private crowd = FIRST_CROWD;

  /**
   * @param room for so many steps at a time
   * @param limitMs nobody waits for longer than that for a server that does nothing for anybody
   * @param onCrowd told at each doubling of those who wait
   */
  constructor(
    private readonly clock: Clock,
    private readonly room: number,
    private readonly limitMs: number,
    private readonly onCrowd: (waiting: number, room: number) => void,
  ) {}

  get waiting(): number {
    return this.endings.size + this.beginnings.size;
  }

  /**
   * Sends it now, or in its turn.
   *
   * @param ends whether it makes room on the server: a release, a clean-up, or a claim that has its place there already
   * @returns the place where it has to wait for its turn
   */
  enter(errand: Errand, ends: boolean, nowMs: number): Turn | undefined {
    if (this.inFlight < this.room) {
      this.inFlight++;
      errand.go(nowMs);
      return undefined;
    }
    const line = ends ? this.endings : this.beginnings;
    const turn = new Turn(errand, line, nowMs, this.begun, this.beginnings.size);
    line.add(turn);
    this.wakeBy(Math.min(nowMs + this.limitMs, errand.deadlineMs ?? Infinity), nowMs);
    if (this.waiting >= this.crowd) {
      this.crowd *= 2;
      this.onCrowd(this.waiting, this.room);
    }
    return turn;
  }

  /** What was sent has come to that. */
  leave(outcome: Outcome<unknown>): void {
    this.inFlight--;
    if (this.waiting === 0) return;
    const nowMs = this.clock.now();
    if (outcome.ok) this.answeredAtMs = nowMs;
    const isSilent = !outcome.ok && outcome.certainty === 'unknown';
    this.denial = outcome.ok || isSilent ? undefined : outcome;
    // into silence goes one after the other: each may leave something behind
    this.letIn(isSilent ? 1 : this.room, nowMs);
  }

  /** It is not to be sent any more. */
  withdraw(turn: Turn): void {
    turn.line.delete(turn);
    if (this.waiting === 0) this.rest();
  }

  progressOf({ begunBefore, ahead }: Turn): Progress {
    return { begun: Math.min(ahead, this.begun - begunBefore), ahead };
  }

  /** Those who wait are not going to be sent. */
  close(): void {
    this.refuse(Infinity, 'the lock service is shutting down');
    this.rest();
  }

  private letIn(room: number, nowMs: number): void {
    while (this.inFlight < room) {
      const turn = this.endings.first ?? this.beginnings.first;
      if (!turn) break;
      turn.line.delete(turn);
      if (turn.line === this.beginnings) this.begun++;
      this.inFlight++;
      turn.runInAsyncScope(() => turn.errand.go(nowMs));
    }
    if (this.waiting === 0) this.rest();
  }

  private rest(): void {
    this.crowd = FIRST_CROWD;
    this.timer?.clear();
    this.timerAtMs = Infinity;
  }

  private wakeBy(atMs: number, nowMs: number): void {
    if (atMs >= this.timerAtMs) return;
    this.timer?.clear();
    this.timerAtMs = atMs;
    this.timer = this.clock.setTimer(this.wake, atMs - nowMs);
  }

  private readonly wake = (): void => {
    const nowMs = this.clock.now();
    this.timer = this.clock.setTimer(() => this.expire(nowMs), ANSWERS_IN_HAND_MS);
  };

  private expire(nowMs: number): void {
    const { limitMs } = this;
    if (nowMs - this.answeredAtMs >= limitMs)
      this.refuse(nowMs - limitMs, `the lock server has completed no request for ${limitMs} ms`);
    let nextMs = Infinity;
    for (const { first } of [this.endings, this.beginnings])
      if (first) nextMs = Math.min(nextMs, Math.max(first.sinceMs, this.answeredAtMs) + limitMs);
    for (const { errand } of this.beginnings.toArray()) {
      const { deadlineMs = Infinity } = errand;
      if (deadlineMs <= nowMs) errand.giveUpIfOver?.();
      else nextMs = Math.min(nextMs, deadlineMs);
    }
    this.timerAtMs = Infinity;
    if (this.waiting > 0) this.wakeBy(Math.max(nextMs, nowMs + GRAIN_MS), this.clock.now());
  }

  private refuse(sinceMs: number, why: string): void {
    const error = new BackendError(`it was not sent, because ${why}`, 'denied');
    const failure = this.denial ?? { ok: false, certainty: 'denied', error };
    for (const line of [this.endings, this.beginnings]) {
      for (const turn of line.toArray()) {
        if (turn.sinceMs > sinceMs) break;
        // whoever was refused before it may have taken it back
        if (line.delete(turn)) turn.runInAsyncScope(() => turn.errand.giveUp(failure));
      }
    }
  }
}
