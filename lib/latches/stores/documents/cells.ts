import type { Reserved } from '../../steps.js';

/** What a step makes of a cell. */
export interface Change<T> {
  readonly answer: T;
  /** What is kept from now on, and until when at least; `null`: nothing. Without it all stays as it is. */
  readonly cell?: { readonly state: object; readonly untilMs: number } | null;
  /** Who is to hear that there are news: what {@link Cells.earOf} has made of their topics. */
  readonly tells?: readonly string[];
}

/**
 * Decides on what there is, by the server's time in ms. It may change the state that it is given, and is called again with
 * another one when somebody else was faster. Fields that it does not know are of a newer release, and stay.
 */
export type Rule<S, T> = (state: S | undefined, nowMs: number) => Change<T>;

/** The only members of a latch's two sets that a rule tests or adds. A store may omit the others from the state. */
export interface LatchMembers {
  readonly parts: readonly string[];
  readonly calls: readonly string[];
}

/** Small documents on a server, by name. What is in one can be written as JSON. */
export interface Cells {
  /** How often those ask who wait. */
  readonly pollMs: number;
  /** See `Steps`: each count may write all of them. */
  readonly mostParts: number;
  /** Whether an answer can be lost, so that a step may come twice. */
  readonly losesAnswers: boolean;
  /** One atomic step. */
  change<S extends object, T>(
    what: string,
    name: string,
    rule: Rule<S, T>,
    members?: LatchMembers,
  ): Promise<T>;
  /** A block of ids; see `redis/reserve.lua`. */
  reserve(what: string, name: string, count: number): Promise<Reserved>;
  /** By which others reach those in this process who wait for that. */
  earOf(topic: string): string;
  close(): void;
}
