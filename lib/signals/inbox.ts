import type { Crowd } from './crowd.js';
import { answerText, type Letter } from './letter.js';
import type { SignalServer, Visit } from './signal-server.js';

export type Step<T> = (server: SignalServer) => Promise<T>;

/** Carries out one step on the server, within a limit. */
export type Ask = <T>(what: string, step: Step<T>) => Promise<T>;

export type AnswerToLetter = Visit['answers'][number];

/** A letter comes by a message, and once more when the server still has it at the next visit. */
const MOST_REMEMBERED = 10_000;

/** Opens the letters to this process, each once, and has an answer for each. */
export class Inbox {
  /** How many each signal has reached; undefined while that is being found out. */
  private readonly opened = new Map<string, number | undefined>();
  /** How many signals for one alone are being taken. */
  private taking = 0;
  /** More of these than there are who wait here. */
  private readonly surplus: Letter[] = [];

  /** @param listener under which the server knows this process */
  constructor(
    private readonly listener: string,
    private readonly crowd: Crowd,
    private readonly ask: Ask,
    private readonly answer: (answer: AnswerToLetter) => void,
  ) {}

  /** One that comes again is answered again: the first answer may have been lost. */
  receive(letter: Letter): void {
    const { id } = letter;
    if (!this.opened.has(id)) {
      if (letter.isForOne) this.consider(letter);
      else this.settle(letter, this.crowd.pass(letter));
      return;
    }
    const reached = this.opened.get(id);
    if (reached !== undefined) this.settle(letter, reached);
  }

  /** No more are taken than are wanted: others wait as well, elsewhere. */
  private consider(letter: Letter): void {
    const room = this.crowd.room(letter.name);
    if (room === 0) return this.settle(letter, 0);
    this.note(letter.id, undefined);
    if (this.taking < room) void this.take(letter);
    else this.surplus.push(letter);
  }

  /** Whoever takes a signal that is for one alone has it, also when the answer to that is lost and it is asked again. */
  private async take(letter: Letter): Promise<void> {
    const { id } = letter;
    this.taking++;
    try {
      const outcome = await this.ask('claim a signal', (server) => server.take(id, this.listener));
      // whoever has waited for it may have left meanwhile: then it goes back
      this.settle(letter, outcome === 'mine' ? this.crowd.pass(letter, 1) || -1 : 0);
    } catch {
      // the server keeps the letter, and it comes again
      this.opened.delete(id);
    }
    this.taking--;
    for (const other of this.surplus.splice(0)) this.consider(other);
  }

  private settle({ id, sender }: Letter, reached: number): void {
    this.note(id, reached);
    this.answer({ id, to: sender, text: answerText({ id, listener: this.listener, reached }) });
  }

  private note(id: string, reached: number | undefined): void {
    this.opened.set(id, reached);
    if (this.opened.size <= MOST_REMEMBERED) return;
    for (const oldest of this.opened.keys()) {
      this.opened.delete(oldest);
      return;
    }
  }
}
