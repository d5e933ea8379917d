import { randomBytes } from 'node:crypto';
import { pause } from '../common/timeouts.js';
import { RetryBackoff } from '../core/acquire/retry-backoff.js';
import type { Clock, Timer } from '../common/clock.js';
import { quote } from '../common/errors.js';
import { isHopeless } from './hopeless.js';
import type { Ask, Step } from './inbox.js';
import { letterText, readAnswer, type Answer } from './letter.js';
import { patternsOf } from './signal-name.js';

/** Between looks for answers, where nobody tells of them. */
const FIRST_PAUSE_MS = 20;
const LONGEST_PAUSE_MS = 100;

/** What nobody has taken by the end is taken back, so whoever is slow only because there is much to do should not miss it. */
const PATIENCE_FOR_ONE = 3;

/** A signal that somebody sends. */
export interface Outgoing {
  readonly name: string;
  /** As JSON. */
  readonly data: string;
  readonly rememberMs: number;
}

/** The answers to one signal. */
class Tally {
  readonly answers = new Map<string, number>();
  private awaited: readonly string[] | undefined;
  private done: (() => void) | undefined;

  constructor(private readonly isForOne: boolean) {}

  hear({ listener, reached }: Answer): void {
    this.answers.set(listener, reached);
    this.look();
  }

  /** Answers may come before it is known whose are awaited. */
  expect(listeners: readonly string[], done: () => void): void {
    this.awaited = listeners;
    this.done = done;
    this.look();
  }

  get reached(): number {
    let sum = 0;
    for (const reached of this.answers.values()) sum += Math.max(0, reached);
    return sum;
  }

  /** Whether somebody has taken it for one who had left; nobody else can have it then. */
  get cameBack(): boolean {
    return this.reached === 0 && [...this.answers.values()].some((reached) => reached < 0);
  }

  private look(): void {
    const isComplete = this.awaited?.every((listener) => this.answers.has(listener));
    const isTaken = this.isForOne && this.awaited && (this.reached > 0 || this.cameBack);
    if (isComplete || isTaken) this.done?.();
  }
}

/** Sends signals, and learns whom they reach. */
export class Dispatch {
  private readonly tallies = new Map<string, Tally>();
  private readonly nonce = randomBytes(12).toString('base64url');
  private ids = 0;

  /** @param patienceMs how long it is worth waiting for the answers to a signal */
  constructor(
    private readonly ask: Ask,
    private readonly clock: Clock,
    private readonly patienceMs: number,
  ) {}

  receive(answer: Answer): void {
    this.tallies.get(answer.id)?.hear(answer);
  }

  /** Whether nobody waits for answers. */
  get isIdle(): boolean {
    return this.tallies.size === 0;
  }

  /** @returns how many have said in time that they have heard it */
  async toAll(signal: Outgoing): Promise<number> {
    return (await this.send(this.newId(), signal, false)).reached;
  }

  /** @returns whether somebody has it */
  async toOne(signal: Outgoing): Promise<boolean> {
    const endMs = this.clock.now() + this.patienceMs;
    for (;;) {
      const id = this.newId();
      const tally = await this.send(id, signal, true);
      if (tally.reached > 0) return true;
      if (!tally.cameBack) return this.isTaken(id, signal.name);
      if (this.clock.now() >= endMs) return false;
    }
  }

  private newId(): string {
    return this.nonce + (this.ids++).toString(36);
  }

  /** Whoever has not taken it by now will not have it any more. */
  private async isTaken(id: string, name: string): Promise<boolean> {
    const sender = this.newId();
    return this.insist(`withdraw the signal ${quote(name)}`, async (server) => {
      return (await server.take(id, sender)) === 'gone';
    });
  }

  private async send(id: string, { name, data, rememberMs }: Outgoing, isForOne: boolean): Promise<Tally> {
    const { clock } = this;
    const tally = new Tally(isForOne);
    let timer: Timer | undefined;
    this.tallies.set(id, tally);
    let repeats = 0;
    let patienceMs = 0;
    let isTold = true;
    try {
      const awaited = await this.insist(`send the signal ${quote(name)}`, (server) => {
        patienceMs =
          Math.max(this.patienceMs, server.slowestAnswerMs ?? 0) * (isForOne ? PATIENCE_FOR_ONE : 1);
        isTold = server.collect === undefined;
        const letter = letterText({ id, repeats: repeats++, isForOne, sender: server.address, name, data });
        return server.post({ id, names: patternsOf(name), letter, isForOne, rememberMs, patienceMs });
      });
      const answered = new Promise<void>((resolve) => {
        // however long that took, those who hear it have their time
        timer = clock.setTimer(resolve, patienceMs);
        tally.expect(awaited, resolve);
      });
      await (isTold ? answered : this.collect(answered));
      return tally;
    } finally {
      timer?.clear();
      this.tallies.delete(id);
    }
  }

  /** Asks for answers, until there are enough. */
  private async collect(enough: Promise<void>): Promise<void> {
    const ending = new AbortController();
    const end = ending.signal;
    void enough.then(() => ending.abort());
    for (let pauseMs = FIRST_PAUSE_MS; !end.aborted; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      await pause(this.clock, pauseMs, end);
      if (end.aborted) return;
      const texts = await this.ask(
        'read signal acknowledgements',
        async (server) => (await server.collect?.()) ?? [],
      ).catch(() => []);
      for (const text of texts) {
        const answer = readAnswer(text);
        if (answer) this.receive(answer);
      }
    }
  }

  /** The id makes a repeated step the same one, so a lost answer or connection is no reason to give up at once. */
  private async insist<T>(what: string, step: Step<T>): Promise<T> {
    const { clock } = this;
    const endMs = clock.now() + this.patienceMs;
    const pace = new RetryBackoff();
    for (;;) {
      try {
        return await this.ask(what, step);
      } catch (error) {
        const pauseMs = pace.afterFailureMs();
        if (isHopeless(error) || clock.now() + pauseMs >= endMs) throw error;
        await pause(clock, pauseMs);
      }
    }
  }
}
