import { expect } from '@jest/globals';
import type {
  NewMessage,
  Delivery,
  Settlement,
  RequestId,
  StoredDeadLetter,
} from '../../lib/queues/queue-store.js';
import {
  LONG_MS,
  TICK_MS,
  type Command,
  type MessageSpec,
  type PushCommand,
  type Scenario,
  type ReceiveCommand,
  type Target,
} from './model-commands.js';
import { ReferenceQueue, type ModelMessage } from './reference-queue.js';
import type { VirtualTimeStore } from './virtual-time.js';

interface Side {
  readonly model: ReferenceQueue;
  /** The latest first. */
  readonly delivered: Delivery[];
  readonly unsettled: Delivery[];
}

const TAKE = {
  op: 'serve',
  take: 20,
  prefetch: 0,
  visibilityMs: LONG_MS,
  maxBytes: Infinity,
  waits: false,
  resend: false,
} as const;
const ACK = { action: 'ack', pick: 0, stale: false, delayMs: 0, reason: '' } as const;

let runs = 0;

/** Runs one scenario on a store and on the reference model, and compares every result. */
export class ModelRun {
  private readonly name = `model${++runs}`;
  private readonly sides: Readonly<Record<Target, Side>>;
  private operations = 0;
  private pushed = 0;

  constructor(
    private readonly fixture: VirtualTimeStore,
    private readonly scenario: Scenario,
  ) {
    const now = (): number => fixture.nowMs;
    // The retention in the rules of a dead-letter queue must have no effect.
    const dead = new ReferenceQueue(
      { ...scenario.rules, name: `${this.name}:dead`, maxDeliveries: Infinity, keepDeadMs: 1 },
      now,
    );
    const source = new ReferenceQueue({ ...scenario.rules, name: this.name }, now, dead);
    this.sides = {
      source: { model: source, delivered: [], unsettled: [] },
      dead: { model: dead, delivered: [], unsettled: [] },
    };
  }

  async run(): Promise<void> {
    const { commands, rules } = this.scenario;
    if (rules.keepDeadMs < Infinity && commands.some(({ op }) => op === 'reject'))
      await this.recordRetention();
    for (const command of commands) await this.execute(command);
    await this.drain();
  }

  /**
   * The model knows the retention from the start, but a store learns it from a consumer and never from `reject`. Every
   * store has learned it once a consumer has dead-lettered a message.
   */
  private async recordRetention(): Promise<void> {
    const message = { key: '', priority: 0, delayMs: 0, ttlMs: Infinity, size: 0 } as const;
    await this.execute({ op: 'push', batches: [[message]], mode: 'plain' });
    await this.execute({ ...TAKE, on: 'source', settle: [] });
    await this.execute({ ...TAKE, on: 'source', settle: [{ ...ACK, action: 'bury', reason: 'r' }] });
    await this.execute({ op: 'purge', on: 'dead' });
  }

  /** Consumes both queues to the end, which shows that every remaining message is reachable exactly once. */
  private async drain(): Promise<void> {
    await this.execute({ op: 'pause', paused: false });
    for (;;) {
      await this.execute({ op: 'inspect', on: 'source' });
      const { waiting, delayed, inFlight, dead } = this.sides.source.model.count();
      if (waiting + delayed + inFlight + dead === 0) return;
      this.fixture.nowMs += 10 * TICK_MS;
      for (const on of ['source', 'dead'] as const) {
        const { unsettled } = this.sides[on];
        do await this.execute({ ...TAKE, on, settle: unsettled.map(() => ACK) });
        while (unsettled.length > 0);
      }
      // a renewal may have extended a message that nobody settles
      if (inFlight > 0) this.fixture.nowMs += 2_000 * TICK_MS;
    }
  }

  private async execute(command: Command): Promise<void> {
    const { store } = this.fixture;
    const { model, delivered } = this.sides['on' in command ? command.on : 'source'];
    const queue = model.rules.name;
    this.fixture.nowMs += TICK_MS;
    switch (command.op) {
      case 'push':
        return this.push(command);
      case 'serve':
        return this.serve(command);
      case 'advance':
        return this.fixture.advance(command.ticks * TICK_MS);
      case 'pause':
        model.paused = command.paused;
        return store.pause(queue, command.paused);
      case 'inspect':
        return expect(await store.count(queue)).toMatchObject({ ...model.count() });
      case 'purge':
        return expect(await store.purge(queue, 1_000)).toBe(model.purge());
      case 'renew': {
        const { pick, visibilityMs } = command;
        const renewals = delivered
          .slice(pick, pick + 2)
          .map(({ id, fence }) => ({ queue, id, fence, visibilityMs }));
        if (renewals.length === 0) return;
        return expect(await store.renew(renewals)).toEqual(
          renewals.map(({ fence }) => model.renew(fence, visibilityMs)),
        );
      }
      case 'reject': {
        const id = this.idOf(this.pushed - command.pick);
        return expect(await store.reject(model.rules, id, 'a,|; ')).toEqual(model.reject(id, 'a,|; '));
      }
      case 'list':
        return this.list(command.n + 1);
      case 'redrive':
      case 'retry':
      case 'delete':
        return this.manageDeadLetters(command.op, command.n);
    }
  }

  private async push({ batches: specs, mode }: PushCommand): Promise<void> {
    const { store, transaction } = this.fixture;
    const { model } = this.sides.source;
    const batches = specs.map((batch) => batch.map((spec) => this.arrivalOf(spec)));
    const mark = this.mark();
    if (mode === 'transaction' && transaction && store.pushInTransaction) {
      model.push(batches.flat(), Infinity);
      await store.pushInTransaction(transaction, model.rules, batches.flat());
      this.fixture.nowMs += TICK_MS;
      // duplicates are counted until the next operation drops them
      if (batches.flat().some(({ dedupe }) => dedupe)) await store.push(mark, model.rules, []);
      return;
    }
    const expected = batches.map((batch) => model.push(batch));
    expect(await store.push(mark, model.rules, batches)).toEqual(expected);
    if (mode === 'resend') expect(await store.push(mark, model.rules, batches)).toEqual(expected);
  }

  private async serve({
    on,
    settle,
    take,
    prefetch,
    visibilityMs,
    maxBytes,
    waits,
    resend,
  }: ReceiveCommand): Promise<void> {
    const { model, delivered, unsettled } = this.sides[on];
    const settlements = settle.flatMap(({ pick, stale, ...settlement }): Settlement[] => {
      const delivery = stale ? delivered[pick] : unsettled.splice(pick % unsettled.length, 1)[0];
      return delivery ? [{ ...settlement, id: delivery.id, fence: delivery.fence }] : [];
    });
    const service = {
      settlements,
      take,
      prefetch,
      visibilityMs,
      maxBytes,
      waits,
      pollMs: 5_000,
      acceptsDirect: false,
      seenFence: '0',
      unsubscribes: false,
    };
    const mark = this.mark();
    const served = await this.fixture.store.receive(mark, model.rules, service);
    const settled = settlements.map((settlement) => model.settle(settlement));
    const { taken, more } = model.take(take, prefetch, visibilityMs, maxBytes);
    const deadLettered = model.deadLettered.splice(0);
    expect(served.taken.map(({ id }) => id)).toEqual(taken.map(({ arrival }) => arrival.id));
    expect(served).toMatchObject({ settled, more, deadLettered });
    for (const [nth, message] of taken.entries()) {
      const delivery = served.taken[nth]!;
      const { fence, deliveries, afterTimeout = false, ...content } = delivery;
      expect([content, deliveries, afterTimeout]).toEqual([
        this.contentOf(message),
        message.deliveries,
        message.afterTimeout,
      ]);
      expect(Number(fence)).toBeGreaterThan(Number(delivered[0]?.fence ?? 0));
      message.fence = fence;
      delivered.unshift(delivery);
      unsettled.unshift(delivery);
    }
    if (resend)
      expect(await this.fixture.store.receive(mark, model.rules, service)).toMatchObject({
        settled,
        deadLettered,
        taken: served.taken,
      });
  }

  private async list(limit: number): Promise<void> {
    const listed: StoredDeadLetter[] = [];
    let after: string | undefined;
    do {
      const { letters, next } = await this.fixture.store.listDead(this.name, {
        limit,
        maxBytes: 1_500,
        ...(after && { after }),
      });
      expect(letters.length).toBeLessThanOrEqual(limit);
      expect(letters.map(({ data }) => data).join('').length).toBeLessThanOrEqual(1_500);
      listed.push(...letters);
      after = next;
    } while (after && listed.length <= this.pushed);
    expect(listed).toEqual(this.sides.dead.model.list().map((letter) => this.contentOf(letter)));
  }

  private async manageDeadLetters(op: 'redrive' | 'retry' | 'delete', n: number): Promise<void> {
    const { store } = this.fixture;
    const { source, dead } = this.sides;
    const letters = dead.model.list();
    if (op === 'redrive') {
      const moved = letters.slice(0, n + 1).filter((letter) => source.model.retry(letter) === 'retried');
      return expect(await store.redrive(source.model.rules, n + 1)).toBe(moved.length);
    }
    const id = letters[n]?.arrival.id ?? (dead.delivered[0] ?? source.delivered[n])?.id ?? 'no such é';
    const letter = letters.find(({ arrival }) => arrival.id === id);
    if (op === 'retry')
      return expect(await store.retryDead(source.model.rules, id)).toBe(source.model.retry(letter));
    dead.model.remove(letter);
    expect(await store.deleteDead(this.name, id)).toBe(letter !== undefined);
  }

  private contentOf({ arrival: { id, key, data, metadata }, death, enqueuedAt }: ModelMessage): object {
    return { id, key, data, metadata, death: death && { ...death, agoMs: this.fixture.nowMs - enqueuedAt } };
  }

  private arrivalOf({ size, key, ...options }: MessageSpec): NewMessage {
    const { rules } = this.scenario;
    const nth = ++this.pushed;
    const id = this.idOf(nth);
    return { ...options, id, key: rules.newestFirst ? '' : key, data: `"${nth} |${'x'.repeat(size)}"` };
  }

  private idOf(nth: number): string {
    return `${this.name}-${5_000 + (this.scenario.descendingIds ? -nth : nth)}`;
  }

  private mark(): RequestId {
    return { sender: 'model', number: ++this.operations };
  }
}
