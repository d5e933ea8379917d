import type { LockBackend } from '../../spi/lock-backend.js';
import type { Clock } from '../../common/clock.js';
import type { Cleanups } from './cleanups.js';
import { LockUnavailableError, quote } from '../../common/errors.js';
import type { LockEvents } from '../events.js';
import type { Errand, Gate } from '../gate.js';
import type { Gates } from '../gates.js';
import { subjectOf, type Hold } from './hold.js';
import type { Keeper } from './keeper.js';
import type { Succession } from './succession.js';
import { answerOf, type Call, type Calls, type Failure, type Outcome } from '../outcome.js';

const FIRST_BACKOFF_MS = 20;

/** Whether the hold was still ours when it was given back; or why that is not known, and a cleanup was left behind. */
type Release = boolean | Error;

/** What carries a release out, and is told what came of it. */
interface Counter {
  readonly backend: LockBackend;
  readonly calls: Calls;
  settleFirst(giving: GivingBack, outcome: Outcome<'released' | 'gone'>): void;
}

/** The first try to give a hold back, and who wants to know what comes of it. */
class GivingBack implements Call<'released' | 'gone'>, Errand {
  constructor(
    readonly hold: Hold,
    /** When it was sent; until then, when it was asked for. */
    public startMs: number,
    readonly done: (release: Release) => void,
    private readonly counter: Counter,
    private readonly gate: Gate,
  ) {}

  go(nowMs: number): void {
    this.startMs = nowMs;
    const answer = answerOf(this);
    // the call is on its way: what the next one here sends now arrives behind it
    this.hold.end();
    this.counter.calls.watch(answer, this, nowMs);
  }

  send(): Promise<'released' | 'gone'> {
    const { grant, lingerMs, isAwaited } = this.hold;
    return this.counter.backend.release(grant, lingerMs, isAwaited);
  }

  onOutcome(outcome: Outcome<'released' | 'gone'>): void {
    this.gate.leave(outcome);
    this.counter.settleFirst(this, outcome);
  }

  giveUp(failure: Failure): void {
    this.hold.end();
    this.counter.settleFirst(this, failure);
  }
}

/** Gives holds back: settles a renewal in flight first, and owes what the server does not confirm. */
export class Releaser implements Counter {
  /** Releases that were called and have not come to anything yet. */
  private pending = 0;
  /** Those of them that the server did not confirm at once; nobody may wait for them any more. */
  insisting = 0;
  private onSettled: (() => void) | undefined;

  constructor(
    readonly backend: LockBackend,
    private readonly clock: Clock,
    readonly calls: Calls,
    private readonly gates: Gates,
    private readonly keeper: Keeper,
    private readonly cleanups: Cleanups,
    private readonly events: LockEvents,
    private readonly succession: Succession,
  ) {}

  /**
   * In reverse order of their acquisition.
   *
   * @returns whether all were still ours
   * @throws LockUnavailableError, after all were tried, when the server did not confirm one
   */
  releaseAll(holds: readonly Hold[]): Promise<boolean> {
    const first = holds[0];
    if (!first || holds.length > 1) return this.releaseSeveral(holds);
    return new Promise((resolve, reject) => {
      this.releaseShare(first, (release) => (release instanceof Error ? reject(release) : resolve(release)));
    });
  }

  /** Ends a hold here, and leaves it on the server; says whether it was still ours. */
  leave(hold: Hold): boolean {
    const wasHeld = hold.state === 'held';
    if (--hold.shares > 0 || !wasHeld) return wasHeld;
    hold.state = 'released';
    this.keeper.remove(hold);
    hold.end();
    this.tellOfEnd(hold, undefined);
    return true;
  }

  /** Gives one back whoever still shares it; used at shutdown, where nobody is left to be told of a failure. */
  async revoke(hold: Hold): Promise<void> {
    // whoever was told of the loss of another one may have released it
    if (hold.state !== 'held') return;
    this.keeper.lose(hold, 'shutdown');
    if (hold.handedOver) return;
    this.pending++;
    await new Promise<Release>((resolve) => {
      this.sendSettled(hold, resolve);
    });
  }

  /** Resolves when all releases that were called have come to something. */
  settled(): Promise<void> {
    if (this.pending === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.onSettled = resolve;
    });
  }

  /** Cleans up after a hold that was lost, and that the server may keep still: for the rest of its minHold it should. */
  oweEnd(hold: Hold): void {
    if (hold.lingerMs === 0) return this.oweAbandon(hold);
    const { grant, name, longestTtlMs, uncertain } = hold;
    this.cleanups.owe(name, grant.claim.key, longestTtlMs, async () => {
      await this.backend.release(grant, hold.lingerMs);
      if (uncertain) await this.backend.abandon(grant.claim);
    });
  }

  /** Cleans up after an owner of whom something may be left on the server. */
  oweAbandon(hold: Hold): void {
    const { claim } = hold.grant;
    this.cleanups.owe(hold.name, claim.key, hold.longestTtlMs, () => this.backend.abandon(claim));
  }

  private async releaseSeveral(holds: readonly Hold[]): Promise<boolean> {
    // all at once, sent in that order: a silent server costs no more than for one of them
    const releases = [...holds].reverse().map(
      (hold) =>
        new Promise<Release>((resolve) => {
          this.releaseShare(hold, resolve);
        }),
    );
    let allWereHeld = true;
    let failure: Error | undefined;
    for (const release of await Promise.all(releases)) {
      if (release instanceof Error) failure ??= release;
      else allWereHeld &&= release;
    }
    if (failure) throw failure;
    return allWereHeld;
  }

  private releaseShare(hold: Hold, done: (release: Release) => void): void {
    if (--hold.shares > 0) return done(hold.state === 'held');
    if (hold.state !== 'held') return done(false);
    hold.state = 'released';
    this.pending++;
    if (hold.turns) return this.passOn(hold, done);
    this.sendSettled(hold, done);
    this.keeper.remove(hold);
  }

  private passOn(hold: Hold, done: (release: Release) => void): void {
    this.keeper.remove(hold);
    this.succession.pass(
      hold,
      () => this.passed(hold, done),
      () => this.sendSettled(hold, done),
    );
  }

  private passed(hold: Hold, done: (release: Release) => void): void {
    this.tellOfEnd(hold, true);
    this.noteSettled();
    done(true);
  }

  private noteSettled(): void {
    if (--this.pending === 0) this.onSettled?.();
  }

  /** Behind the renewal in flight: that could arrive after the release, and bring the key back to life. */
  private sendSettled(hold: Hold, done: (release: Release) => void): void {
    if (hold.renewal) void hold.renewal.then(() => this.send(hold, done));
    else this.send(hold, done);
  }

  private send(hold: Hold, done: (release: Release) => void): void {
    const startMs = this.clock.now();
    const gate = this.gates.of(hold.grant.claim.key);
    gate.enter(new GivingBack(hold, startMs, done, this, gate), true, startMs);
  }

  settleFirst(giving: GivingBack, outcome: Outcome<'released' | 'gone'>): void {
    if (outcome.ok) this.settle(giving, outcome.value === 'released');
    else void this.insist(giving, outcome);
  }

  private settle({ hold, done }: GivingBack, release: Release): void {
    if (hold.uncertain) this.oweAbandon(hold);
    if (release === false && hold.state === 'released') hold.noteGone();
    if (hold.state === 'released') this.tellOfEnd(hold, release instanceof Error ? undefined : release);
    this.noteSettled();
    done(release);
  }

  private tellOfEnd(hold: Hold, wasHeld: boolean | undefined): void {
    if (!this.events.observed) return;
    const heldMs = this.clock.now() - hold.sinceMs;
    this.events.emit({ type: 'released', ...subjectOf(hold), heldMs, wasHeld });
  }

  private async insist(giving: GivingBack, firstFailure: Failure): Promise<void> {
    this.insisting++;
    const release = await this.tryAgain(giving, firstFailure);
    this.insisting--;
    this.settle(giving, release);
  }

  /** The first try was not confirmed: more of them, until the usual time for a call is over. */
  private async tryAgain({ hold, startMs }: GivingBack, firstFailure: Failure): Promise<Release> {
    const giveUpAtMs = startMs + this.calls.limitMs;
    let failure = firstFailure;
    let sentAtMs = startMs;
    let mayHaveBeenOurs = false;
    for (let backoffMs = FIRST_BACKOFF_MS; ; backoffMs *= 2) {
      if (failure.isFinal) return this.notConfirmed(hold, failure.error);
      if (failure.certainty === 'unknown' && sentAtMs < hold.deadlineMs) mayHaveBeenOurs = true;
      // the later tries have less time, so that their silence says less
      if (this.clock.now() + backoffMs >= giveUpAtMs) return this.owe(hold, firstFailure.error);
      await pause(this.clock, backoffMs);
      sentAtMs = this.clock.now();
      const leftMs = Math.max(1, giveUpAtMs - sentAtMs);
      const outcome = await this.calls.outcome(() => this.backend.release(hold.grant, hold.lingerMs), leftMs);
      // 'gone' after a try whose reply was lost, sent while the lease was certainly ours: that try did it
      if (outcome.ok) return outcome.value === 'released' || mayHaveBeenOurs;
      failure = outcome;
    }
  }

  private owe(hold: Hold, cause: Error): Error {
    const { key } = hold.grant.claim;
    this.cleanups.owe(hold.name, key, hold.longestTtlMs, () =>
      this.backend.release(hold.grant, hold.lingerMs),
    );
    return this.notConfirmed(hold, cause, 'It is being retried in the background; the');
  }

  private notConfirmed({ name, longestTtlMs }: Hold, cause: Error, outlook = 'The'): Error {
    return new LockUnavailableError(
      `The release of ${quote(name)} was not confirmed: ${cause.message.replace(/\.$/, '')}. ${outlook} key is free within its ttl of ${longestTtlMs} ms at the latest.`,
      { key: name, cause },
    );
  }
}

function pause(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => {
    clock.setTimer(resolve, ms);
  });
}
