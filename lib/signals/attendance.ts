import { nextTick, queueMicrotask } from '../common/native-scheduling.js';
import { RetryBackoff } from '../core/acquire/retry-backoff.js';
import type { Clock, Timer } from '../common/clock.js';
import { asError, LockUnavailableError, quote } from '../common/errors.js';
import type { Crowd, Waiting } from './crowd.js';
import { Inbox, type AnswerToLetter, type Ask } from './inbox.js';
import { isHopeless } from './hopeless.js';
import { readLetter } from './letter.js';
import type { Reception, Visit } from './signal-server.js';

/** How many remembered signals somebody gets who lasts. */
const MOST_KEPT = 100;
/** Between visits without a reason; who waits for a single signal may have a few seconds only. */
const SHORT_BEAT_MS = 1_000;
const LONG_BEAT_MS = 10_000;

/**
 * Keeps the server informed of who waits in this process, as one listener there. There is one visit at a time, which takes
 * along all that has changed: a thousand who begin to wait together cost one step, and a thousand who wait for one name cost
 * one entry.
 */
export class Attendance {
  /** Why it is not known at present whether the server has something for us. */
  trouble: Error | undefined;
  private readonly inbox: Inbox;
  /** Of whom the server has not heard yet. */
  private newcomers = new Set<Waiting>();
  /** What the server may believe that we wait for; true when it has said so. */
  private readonly told = new Map<string, boolean>();
  private left = new Set<string>();
  private answers: AnswerToLetter[] = [];
  private wantsLetters = false;
  private tellsAll = false;
  /** Whether the server knows this listener. */
  private isListed = false;
  private toldAtMs = -Infinity;
  private againMs = Infinity;
  private state: 'idle' | 'busy' | 'closed' = 'idle';
  /** Ends with the visit that is under way. */
  private visiting: Promise<void> = Promise.resolve();
  private pace = new RetryBackoff();
  private timer: Timer | undefined;

  /** @param listener its id, which no other one ever has */
  constructor(
    private readonly listener: string,
    private readonly crowd: Crowd,
    private readonly ask: Ask,
    private readonly clock: Clock,
    private readonly leaseMs: number,
  ) {
    this.inbox = new Inbox(listener, crowd, ask, (answer) => {
      this.answers.push(answer);
      this.visitSoon();
    });
  }

  join(one: Waiting): void {
    this.crowd.add(one);
    this.left.delete(one.pattern);
    this.newcomers.add(one);
    this.visitSoon();
  }

  leave(one: Waiting): void {
    this.newcomers.delete(one);
    this.crowd.delete(one);
    if (this.crowd.waitsFor(one.pattern) || !this.told.has(one.pattern)) return;
    this.left.add(one.pattern);
    this.visitSoon();
  }

  /** A letter, by a message of the server; '' when there is one to be fetched. */
  receive(text: string): void {
    if (text === '') {
      this.wantsLetters = true;
      return this.visitSoon();
    }
    const letter = readLetter(text);
    if (letter) this.inbox.receive(letter);
  }

  /** Messages may have been lost, and so may what the server knew. */
  missed(): void {
    if (this.told.size === 0 && this.crowd.isEmpty) return;
    this.wantsLetters = true;
    this.tellsAll = true;
    this.visitSoon();
  }

  /** Takes leave of the server, when nobody waits any more. */
  async close(): Promise<void> {
    this.state = 'closed';
    this.timer?.clear();
    await this.visiting;
    // else its lease does it
    if (!this.trouble) await this.visit();
  }

  /** When all that runs now has had its say: who was woken may wait again. */
  private visitSoon(): void {
    if (this.state !== 'idle') return;
    this.state = 'busy';
    this.timer?.clear();
    const settled = new Promise<void>((resolve) => {
      queueMicrotask(() => nextTick(resolve));
    });
    this.visiting = settled.then(() => this.visit()).then((pauseMs) => this.goOn(pauseMs));
  }

  /** @returns how long to wait when something was wrong; else undefined */
  private async visit(): Promise<number | undefined> {
    const { newcomers } = this;
    const visit = this.nextVisit();
    if (!visit) return undefined;
    try {
      const reception = await this.ask('wait for signals', (server) => server.visit(visit));
      return this.succeed(visit, reception, newcomers) ? undefined : this.pace.afterFailureMs();
    } catch (error) {
      this.fail(visit, newcomers, asError(error));
      return this.pace.afterFailureMs();
    }
  }

  private get hasNews(): boolean {
    const { newcomers, left, answers, wantsLetters, tellsAll } = this;
    return newcomers.size + left.size + answers.length > 0 || wantsLetters || tellsAll;
  }

  private nextVisit(): Visit | undefined {
    if (!this.hasNews) return undefined;
    const { crowd, newcomers, answers, left, wantsLetters } = this;
    const looks = new Map<string, number>();
    if (this.tellsAll) for (const name of crowd.patterns) looks.set(name, 0);
    for (const { pattern, lasts } of newcomers)
      looks.set(pattern, Math.max(looks.get(pattern) ?? 0, lasts ? MOST_KEPT : 1));
    this.newcomers = new Set();
    this.answers = [];
    this.left = new Set();
    this.wantsLetters = false;
    this.tellsAll = false;
    return {
      listener: this.listener,
      leaseMs: crowd.isEmpty ? 0 : this.leaseMs,
      wantsLetters,
      looks: [...looks].map(([name, most]) => ({ name, most })),
      left: [...left],
      answers,
    };
  }

  /** @returns false when the server had forgotten us: one that does so each time is not asked without a pause */
  private succeed(visit: Visit, reception: Reception, newcomers: ReadonlySet<Waiting>): boolean {
    const { wasKnown, letters, found, againMs = Infinity } = reception;
    this.againMs = againMs;
    this.trouble = undefined;
    this.toldAtMs = this.clock.now();
    const isForgotten = this.isListed && !wasKnown;
    if (!isForgotten) this.pace = new RetryBackoff();
    this.isListed = visit.leaseMs > 0;
    const lost = visit.looks.filter(({ name }, index) => found[index]?.isNew && this.told.get(name));
    if (isForgotten || lost.length > 0) {
      const names = new Set(isForgotten ? this.told.keys() : lost.map(({ name }) => name));
      this.tellMissed(names, newcomers);
    }
    for (const name of visit.left) this.told.delete(name);
    for (const { name } of visit.looks) {
      this.told.set(name, true);
      if (!this.crowd.waitsFor(name)) this.left.add(name);
    }
    const kept = new Map(visit.looks.map(({ name }, index) => [name, found[index]?.kept ?? []]));
    for (const one of newcomers) if (this.crowd.has(one)) showKept(one, kept.get(one.pattern) ?? []);
    for (const text of letters) {
      const letter = readLetter(text);
      if (letter) this.inbox.receive(letter);
    }
    return !isForgotten;
  }

  private tellMissed(names: ReadonlySet<string>, newcomers: ReadonlySet<Waiting>): void {
    for (const name of names) {
      this.told.delete(name);
      for (const one of this.crowd.of(name)) {
        if (newcomers.has(one) || this.newcomers.has(one)) continue;
        if (one.lasts) this.newcomers.add(one);
        one.fail(missedError(name));
      }
    }
  }

  /** It may have been done all the same. Whoever waits goes on: the server may come back within its time. */
  private fail({ looks, left }: Visit, newcomers: ReadonlySet<Waiting>, error: Error): void {
    this.trouble = error;
    // it keeps the letters until they are answered
    this.wantsLetters = true;
    for (const { name } of looks) if (!this.told.has(name)) this.told.set(name, false);
    for (const name of [...left, ...looks.map((look) => look.name)])
      if (!this.crowd.waitsFor(name)) this.left.add(name);
    for (const one of newcomers) {
      if (!this.crowd.has(one)) continue;
      if (!one.lasts && isHopeless(error)) {
        one.fail(error);
        continue;
      }
      this.newcomers.add(one);
      one.unanswered(error);
    }
  }

  private goOn(pauseMs: number | undefined): void {
    if (this.state === 'closed') return;
    this.state = 'idle';
    if (this.crowd.isEmpty && this.clock.now() - this.toldAtMs > this.leaseMs) this.forget();
    if (pauseMs === undefined && this.hasNews) return this.visitSoon();
    if (this.told.size === 0 && this.crowd.isEmpty) return;
    const usualMs = this.crowd.hasPassing ? SHORT_BEAT_MS : LONG_BEAT_MS;
    const beatMs = Math.min(usualMs, this.leaseMs / 3, this.againMs);
    const beat = (): void => {
      this.wantsLetters = true;
      this.visitSoon();
    };
    this.timer = this.clock.setTimer(beat, pauseMs ?? beatMs, true);
  }

  /** The lease is over: the server has nothing of us any more. */
  private forget(): void {
    this.told.clear();
    this.left.clear();
    this.answers = [];
    this.wantsLetters = false;
    this.isListed = false;
  }
}

/** What is remembered, the latest first. Who lasts gets all of it, in its order. */
function showKept(one: Waiting, kept: readonly string[]): void {
  for (const text of one.lasts ? [...kept].reverse() : kept.slice(0, 1)) {
    const letter = readLetter(text);
    if (letter) one.hear(letter);
  }
  one.looked();
}

function missedError(name: string): LockUnavailableError {
  return new LockUnavailableError(
    `Signals ${quote(name)} may have been missed: the server lost the subscription, for example in a restart without persistence. Check whether the event has already happened, then wait again.`,
    { key: name },
  );
}
