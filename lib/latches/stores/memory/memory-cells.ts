import { queueMicrotask } from '../../../common/native-scheduling.js';
import type { Clock } from '../../../common/clock.js';
import type { MemoryLink } from '../../../spi/server-link.js';
import type { Bells } from '../../bells.js';
import type { Cells, Rule } from '../documents/cells.js';

/** Nobody tells those less who ask than those who wait, so this is for the end of a lease alone. */
const POLL_MS = 1_000;
/** How many other cells each step looks at, so that what ran out unseen does not stay for ever. */
const SWEPT_BY_STEP = 2;

/** What is kept on a memory server, for all who share it. */
class MemoryRoom {
  readonly listeners = new Map<string, Bells>();
  private readonly cells = new Map<string, { readonly state: object; readonly untilMs: number }>();
  /**
   * Of all names. It begins with the time of day, as on servers: a process that starts anew gives none of the ids that it has
   * given before.
   */
  private lastId = BigInt(Date.now()) * 1_000n;
  private sweeper = this.cells.entries();
  private doors = 0;

  enter(bells: Bells): string {
    const door = String(++this.doors);
    this.listeners.set(door, bells);
    return door;
  }

  step<S extends object, T>(name: string, rule: Rule<S, T>, nowMs: number): T {
    this.sweep(nowMs);
    const found = this.cells.get(name);
    const state = found && found.untilMs > nowMs ? (found.state as S) : undefined;
    const { answer, cell, tells = [] } = rule(state, nowMs);
    if (cell) this.cells.set(name, { state: cell.state, untilMs: cell.untilMs });
    if (cell === null) this.cells.delete(name);
    for (const ear of tells) this.tell(ear);
    return answer;
  }

  reserve(count: number): bigint {
    const first = this.lastId + 1n;
    this.lastId += BigInt(count);
    return first;
  }

  private tell(ear: string): void {
    const end = ear.indexOf('|');
    queueMicrotask(() => this.listeners.get(ear.slice(0, end))?.receive(`${ear.slice(end + 1)} `));
  }

  private sweep(nowMs: number): void {
    for (let looked = 0; looked < SWEPT_BY_STEP; looked++) {
      const { value, done } = this.sweeper.next();
      if (done) {
        this.sweeper = this.cells.entries();
        return;
      }
      const [name, { untilMs }] = value;
      if (untilMs <= nowMs) this.cells.delete(name);
    }
  }
}

export class MemoryCells implements Cells {
  readonly pollMs = POLL_MS;
  readonly mostParts = Infinity;
  readonly losesAnswers = false;
  private readonly room: MemoryRoom;
  private readonly door: string;
  private readonly clock: Clock;

  constructor(link: MemoryLink, bells: Bells) {
    this.clock = link.clock;
    this.room = link.part('latches', () => new MemoryRoom());
    this.door = this.room.enter(bells);
  }

  async change<S extends object, T>(_what: string, name: string, rule: Rule<S, T>): Promise<T> {
    return this.room.step(name, rule, this.clock.now());
  }

  async reserve(_what: string, _name: string, count: number): Promise<{ readonly first: bigint }> {
    return { first: this.room.reserve(count) };
  }

  earOf(topic: string): string {
    return topic === '' ? '' : `${this.door}|${topic}`;
  }

  close(): void {
    this.room.listeners.delete(this.door);
  }
}
