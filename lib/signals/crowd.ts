import type { Letter } from './letter.js';
import { patternsOf } from './signal-name.js';

/** Somebody in this process who waits for signals of one name or pattern. */
export interface Waiting {
  readonly pattern: string;
  /** Whether it waits for all of them, until it leaves; else for one. */
  readonly lasts: boolean;
  /** Whether a unicast should go to another subscriber for now. */
  declinesUnicast?(): boolean;
  /** @returns whether it was of use */
  hear(letter: Letter): boolean;
  /** The server has answered for the first time, and what it remembered has been heard. */
  looked(): void;
  /** The server could not be asked this time, and will be asked again. */
  unanswered(error: Error): void;
  /** Signals may have been missed, or cannot come. Who lasts is looked after all the same; others leave. */
  fail(error: Error): void;
}

/** All who wait in this process. */
export class Crowd {
  private readonly groups = new Map<string, Set<Waiting>>();
  private passing = 0;

  add(one: Waiting): void {
    const group = this.groups.get(one.pattern);
    if (group) group.add(one);
    else this.groups.set(one.pattern, new Set([one]));
    if (!one.lasts) this.passing++;
  }

  delete(one: Waiting): void {
    const group = this.groups.get(one.pattern);
    if (!group?.delete(one)) return;
    if (!one.lasts) this.passing--;
    if (group.size === 0) this.groups.delete(one.pattern);
  }

  has(one: Waiting): boolean {
    return this.groups.get(one.pattern)?.has(one) === true;
  }

  get isEmpty(): boolean {
    return this.groups.size === 0;
  }

  /** Whether somebody waits for a single signal, and so perhaps not for long. */
  get hasPassing(): boolean {
    return this.passing > 0;
  }

  get patterns(): Iterable<string> {
    return this.groups.keys();
  }

  waitsFor(pattern: string): boolean {
    return this.groups.has(pattern);
  }

  /** As it is now: whoever is told something may leave, or come back. */
  of(pattern: string): readonly Waiting[] {
    return [...(this.groups.get(pattern) ?? [])];
  }

  everybody(): readonly Waiting[] {
    return [...this.groups.values()].flatMap((group) => [...group]);
  }

  /** How many signals of that name could be heard now, one each. */
  room(name: string): number {
    let room = 0;
    for (const pattern of patternsOf(name))
      for (const one of this.groups.get(pattern) ?? [])
        if (!one.declinesUnicast?.()) room += one.lasts ? Infinity : 1;
    return room;
  }

  /**
   * Passes a signal on to those who wait for it.
   *
   * @returns how many it has reached
   */
  pass(letter: Letter, most = Infinity): number {
    let reached = 0;
    // as they are now: whoever is told something may leave, or come back
    const groups: Waiting[][] = [];
    for (const pattern of patternsOf(letter.name)) {
      const group = this.groups.get(pattern);
      if (group)
        groups.push(letter.isForOne ? [...group].filter((one) => !one.declinesUnicast?.()) : [...group]);
    }
    for (const group of groups) for (const one of group) if (reached < most && one.hear(letter)) reached++;
    return reached;
  }
}
