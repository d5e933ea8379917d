/** The in-memory signal store, shared by all services on one memory server. */
import { queueMicrotask } from '../../../common/async/native-scheduling.js';
import type { Clock } from '../../../common/time/clock.js';
import type { MessageListener, MemoryLink } from '../../../spi/server-link.js';
import type { Address } from '../../signal-envelope.js';
import { matches } from '../../signal-name.js';
import {
  MAX_UNACKED_BYTES,
  CLAIM_TTL_MS,
  type PublishRequest,
  type SyncResponse,
  type SignalStore,
  type SyncRequest,
} from '../../signal-store.js';

interface Listener {
  readonly address: Address;
  readonly names: Set<string>;
  readonly envelopes: Map<string, string>;
  untilMs: number;
  /** When the first envelope arrived after its last heartbeat. */
  sinceMs: number | undefined;
}

/** The shared state for one prefix. */
class SharedSignals {
  readonly receivers = new Map<string, MessageListener>();
  readonly listeners = new Map<string, Listener>();
  readonly retained = new Map<string, { readonly envelope: string; readonly untilMs: number }>();
  readonly claims = new Map<string, { claimant: string; readonly untilMs: number }>();
  private marks = 0;

  constructor(private readonly clock: Clock) {}

  open(receiver: MessageListener): Address {
    const address = { channel: '', mark: `${++this.marks}:` };
    this.receivers.set(address.mark, receiver);
    return address;
  }

  /**
   * Deletes the expired listeners, retained signals and claims, and returns the current time. No timer deletes them, so
   * an operation must call this before it reads those maps, even if it does not need the time.
   */
  now(): number {
    const nowMs = this.clock.now();
    for (const map of [this.listeners, this.retained, this.claims] as Map<string, { untilMs: number }>[])
      for (const [key, { untilMs }] of map) if (untilMs <= nowMs) map.delete(key);
    return nowMs;
  }

  entries(): readonly string[] {
    this.now();
    const listeners = [...this.listeners].flatMap(([id, { names, envelopes }]) => [
      `listener ${id}`,
      ...[...names].map((name) => `${id} waits for ${name}`),
      ...[...envelopes.keys()].map((envelope) => `${id} owes an answer to ${envelope}`),
    ]);
    const retained = [...this.retained.keys()].map((name) => `${name} is remembered`);
    return [...listeners, ...retained];
  }

  /** Asynchronous, like a notification from a real server. */
  notify({ mark }: Address, text: string): void {
    queueMicrotask(() => this.receivers.get(mark)?.receive(text));
  }
}

function sharedOf({ clock, part }: MemoryLink, prefix: string): SharedSignals {
  return part(`signals:${prefix}`, () => new SharedSignals(clock));
}

/** @internal Describes the stored entries, for tests. */
export function entriesOf(link: MemoryLink, prefix: string): readonly string[] {
  return sharedOf(link, prefix).entries();
}

export class MemorySignalStore implements SignalStore {
  readonly address: Address;
  private readonly shared: SharedSignals;

  constructor(link: MemoryLink, prefix: string, receiver: MessageListener) {
    this.shared = sharedOf(link, prefix);
    this.address = this.shared.open(receiver);
  }

  async sync({
    listener,
    leaseMs,
    fetchesUnacked,
    added,
    removed,
    acks,
  }: SyncRequest): Promise<SyncResponse> {
    const { shared, address } = this;
    const nowMs = shared.now();
    const known = shared.listeners.get(listener);
    const entry = known ?? {
      address,
      names: new Set(),
      envelopes: new Map(),
      untilMs: 0,
      sinceMs: undefined,
    };
    const found = added.map(({ name, maxRetained }) => {
      const isNew = !entry.names.has(name);
      entry.names.add(name);
      return { isNew, retained: this.findRetained(name, maxRetained) };
    });
    for (const name of removed) entry.names.delete(name);
    for (const { id, to, text } of acks) {
      entry.envelopes.delete(id);
      shared.notify(to, text);
    }
    entry.untilMs = nowMs + leaseMs;
    entry.sinceMs = undefined;
    if (leaseMs > 0) shared.listeners.set(listener, entry);
    else shared.listeners.delete(listener);
    return {
      wasKnown: known !== undefined,
      found,
      envelopes: fetchesUnacked ? [...entry.envelopes.values()] : [],
    };
  }

  async publish({
    id,
    names,
    envelope,
    isUnicast,
    isResend,
    retainMs,
    ackTimeoutMs,
  }: PublishRequest): Promise<readonly string[]> {
    const { shared } = this;
    const nowMs = shared.now();
    const [name = ''] = names;
    if (retainMs > 0) shared.retained.set(name, { envelope, untilMs: nowMs + retainMs });
    const awaited: string[] = [];
    const subscribed = [...shared.listeners].filter(([, listener]) =>
      names.some((one) => listener.names.has(one)),
    );
    if (isUnicast && (subscribed.length > 0 || isResend) && !shared.claims.has(id))
      shared.claims.set(id, { claimant: '', untilMs: nowMs + CLAIM_TTL_MS });
    for (const [key, listener] of subscribed) {
      listener.envelopes.set(id, envelope);
      if (sizeOf(listener.envelopes) > MAX_UNACKED_BYTES) {
        shared.listeners.delete(key);
        continue;
      }
      shared.notify(listener.address, envelope);
      listener.sinceMs ??= nowMs;
      const isResponsive =
        shared.receivers.has(listener.address.mark) && nowMs - listener.sinceMs <= ackTimeoutMs;
      if (isResponsive || isUnicast) awaited.push(key);
    }
    return awaited;
  }

  async claim(id: string, claimant: string): Promise<'mine' | 'gone' | 'nobody'> {
    this.shared.now();
    const one = this.shared.claims.get(id);
    if (!one) return 'nobody';
    one.claimant ||= claimant;
    return one.claimant === claimant ? 'mine' : 'gone';
  }

  close(): void {
    this.shared.receivers.delete(this.address.mark);
  }

  private findRetained(wanted: string, maxRetained: number): readonly string[] {
    const { retained } = this.shared;
    if (!wanted.includes('*')) return [retained.get(wanted)?.envelope ?? []].flat();
    return [...retained]
      .filter(([name]) => matches(wanted, name))
      .sort(([, one], [, other]) => other.untilMs - one.untilMs)
      .slice(0, maxRetained)
      .map(([, { envelope }]) => envelope);
  }
}

function sizeOf(envelopes: ReadonlyMap<string, string>): number {
  let size = 0;
  for (const { length } of envelopes.values()) size += length;
  return size;
}
