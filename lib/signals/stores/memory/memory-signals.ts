import { queueMicrotask } from '../../../common/native-scheduling.js';
import type { Clock } from '../../../common/clock.js';
import type { MessageListener, MemoryLink } from '../../../spi/server-link.js';
import type { Address } from '../../letter.js';
import { matches } from '../../signal-name.js';
import {
  MOST_OWED_BYTES,
  TAKEN_MS,
  type Posting,
  type Reception,
  type SignalServer,
  type Visit,
} from '../../signal-server.js';

interface Listener {
  readonly address: Address;
  readonly names: Set<string>;
  readonly letters: Map<string, string>;
  untilMs: number;
  /** When the first letter came after its last sign of life. */
  sinceMs: number | undefined;
}

/** What signals keep on a server inside of this process, for one prefix. */
class SignalStore {
  readonly mail = new Map<string, MessageListener>();
  readonly listeners = new Map<string, Listener>();
  readonly kept = new Map<string, { readonly letter: string; readonly untilMs: number }>();
  readonly takers = new Map<string, { taker: string; readonly untilMs: number }>();
  private marks = 0;

  constructor(private readonly clock: Clock) {}

  open(mail: MessageListener): Address {
    const address = { channel: '', mark: `${++this.marks}:` };
    this.mail.set(address.mark, mail);
    return address;
  }

  /** Forgets what has had its time. */
  now(): number {
    const nowMs = this.clock.now();
    for (const some of [this.listeners, this.kept, this.takers] as Map<string, { untilMs: number }>[])
      for (const [key, { untilMs }] of some) if (untilMs <= nowMs) some.delete(key);
    return nowMs;
  }

  /** What is there, for people and tests. */
  entries(): readonly string[] {
    this.now();
    const listeners = [...this.listeners].flatMap(([id, { names, letters }]) => [
      `listener ${id}`,
      ...[...names].map((name) => `${id} waits for ${name}`),
      ...[...letters.keys()].map((letter) => `${id} owes an answer to ${letter}`),
    ]);
    const kept = [...this.kept.keys()].map((name) => `${name} is remembered`);
    return [...listeners, ...kept];
  }

  /** As from another process: after all that is under way. */
  tell({ mark }: Address, text: string): void {
    queueMicrotask(() => this.mail.get(mark)?.receive(text));
  }
}

function storeOf({ clock, part }: MemoryLink, prefix: string): SignalStore {
  return part(`signals:${prefix}`, () => new SignalStore(clock));
}

/** @internal What signals keep on that server. */
export function entriesOf(link: MemoryLink, prefix: string): readonly string[] {
  return storeOf(link, prefix).entries();
}

/** Signals among the services that share a server in memory. */
export class MemorySignals implements SignalServer {
  readonly address: Address;
  private readonly store: SignalStore;

  constructor(link: MemoryLink, prefix: string, mail: MessageListener) {
    this.store = storeOf(link, prefix);
    this.address = this.store.open(mail);
  }

  async visit({ listener, leaseMs, wantsLetters, looks, left, answers }: Visit): Promise<Reception> {
    const { store, address } = this;
    const nowMs = store.now();
    const known = store.listeners.get(listener);
    const visitor = known ?? {
      address,
      names: new Set(),
      letters: new Map(),
      untilMs: 0,
      sinceMs: undefined,
    };
    const found = looks.map(({ name, most }) => {
      const isNew = !visitor.names.has(name);
      visitor.names.add(name);
      return { isNew, kept: this.remembered(name, most) };
    });
    for (const name of left) visitor.names.delete(name);
    for (const { id, to, text } of answers) {
      visitor.letters.delete(id);
      store.tell(to, text);
    }
    visitor.untilMs = nowMs + leaseMs;
    visitor.sinceMs = undefined;
    if (leaseMs > 0) store.listeners.set(listener, visitor);
    else store.listeners.delete(listener);
    return {
      wasKnown: known !== undefined,
      found,
      letters: wantsLetters ? [...visitor.letters.values()] : [],
    };
  }

  async post({ id, names, letter, isForOne, rememberMs, patienceMs }: Posting): Promise<readonly string[]> {
    const { store } = this;
    const nowMs = store.now();
    const [name = ''] = names;
    if (rememberMs > 0) store.kept.set(name, { letter, untilMs: nowMs + rememberMs });
    const awaited: string[] = [];
    for (const [key, listener] of store.listeners) {
      if (!names.some((one) => listener.names.has(one))) continue;
      if (isForOne && !store.takers.has(id)) store.takers.set(id, { taker: '', untilMs: nowMs + TAKEN_MS });
      listener.letters.set(id, letter);
      if (sizeOf(listener.letters) > MOST_OWED_BYTES) {
        store.listeners.delete(key);
        continue;
      }
      store.tell(listener.address, letter);
      listener.sinceMs ??= nowMs;
      const isAwake = store.mail.has(listener.address.mark) && nowMs - listener.sinceMs <= patienceMs;
      if (isAwake || isForOne) awaited.push(key);
    }
    return awaited;
  }

  async take(id: string, taker: string): Promise<'mine' | 'gone' | 'nobody'> {
    this.store.now();
    const one = this.store.takers.get(id);
    if (!one) return 'nobody';
    one.taker ||= taker;
    return one.taker === taker ? 'mine' : 'gone';
  }

  close(): void {
    this.store.mail.delete(this.address.mark);
  }

  private remembered(wanted: string, most: number): readonly string[] {
    const { kept } = this.store;
    if (!wanted.includes('*')) return [kept.get(wanted)?.letter ?? []].flat();
    return [...kept]
      .filter(([name]) => matches(wanted, name))
      .sort(([, one], [, other]) => other.untilMs - one.untilMs)
      .slice(0, most)
      .map(([, { letter }]) => letter);
  }
}

function sizeOf(letters: ReadonlyMap<string, string>): number {
  let size = 0;
  for (const { length } of letters.values()) size += length;
  return size;
}
