import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { beforeExpiry, checkSafety } from '../support/before-expiry.js';
import { decodeListCursor, encodeListCursor } from '../../lib/queues/listing/message-list.js';
import type {
  NewMessage,
  Delivery,
  ListCursor,
  ListedMessage,
  ListedState,
  Settlement,
  QueueListener,
  QueueRules,
  QueueStore,
  ReceiveResponse,
  ReceiveRequest,
  RequestId,
} from '../../lib/queues/queue-store.js';
import { until } from '../support/until.js';

export interface StoreSuiteOptions {
  open?(): Promise<void>;
  close?(): Promise<void>;
  /** Another client of the same server. */
  create(ear: QueueListener): Promise<QueueStore>;
  /** Lets time pass. */
  wait(ms: number): Promise<void>;
  /** The server sends no notifications, so waiters poll frequently. */
  readonly polls?: boolean;
  /** The store supports direct delivery. */
  readonly hands?: boolean;
}

/** The visibility timeout in these tests; a loaded machine may use up part of it. */
const SHORT_MS = 500;
const LONG_MS = 60_000;

/** Simulates a process: its store, request numbers and received notifications. */
export class Peer {
  private static made = 0;
  readonly woken: string[] = [];
  readonly handed: Delivery[] = [];
  readonly sender = `peer${process.pid}-${++Peer.made}`;
  store!: QueueStore;
  private steps = 0;
  private ids = 0;

  constructor(private readonly queue: string) {}

  mark(): RequestId {
    return { sender: this.sender, number: ++this.steps };
  }

  rules(given: Partial<QueueRules> = {}): QueueRules {
    const name = this.queue;
    const ends = { maxLength: Infinity, maxDeliveries: 3, maxDead: Infinity, keepDeadMs: LONG_MS };
    return { name, newestFirst: false, ...ends, ...given };
  }

  arrival(data: string, given: Partial<NewMessage> = {}): NewMessage {
    const id = `${this.sender}-${++this.ids}`;
    return { id, data, key: '', priority: 0, delayMs: 0, ttlMs: Infinity, ...given };
  }

  async push(
    data: string,
    given: Partial<NewMessage> = {},
    rules: Partial<QueueRules> = {},
  ): Promise<string> {
    const [batch] = await this.store.push(this.mark(), this.rules(rules), [[this.arrival(data, given)]]);
    return batch === 'full' ? 'full' : (batch?.[0]?.id ?? '');
  }

  serve(
    given: Partial<ReceiveRequest>,
    rules: Partial<QueueRules> = {},
    mark = this.mark(),
  ): Promise<ReceiveResponse> {
    const wait = { waits: false, pollMs: LONG_MS, acceptsDirect: false, seenFence: '0', unsubscribes: false };
    const service = { settlements: [], take: 0, visibilityMs: LONG_MS, ...wait, ...given };
    return this.store.receive(mark, this.rules(rules), service);
  }

  async take(visibilityMs = LONG_MS, rules: Partial<QueueRules> = {}): Promise<Delivery | undefined> {
    return (await this.serve({ take: 1, visibilityMs }, rules)).taken[0];
  }

  async data(most = 100, rules: Partial<QueueRules> = {}): Promise<string> {
    return (await this.serve({ take: most }, rules)).taken.map(({ data }) => data).join('');
  }

  async end(
    delivery: Delivery | undefined,
    action: Settlement['action'] = 'ack',
    given: Partial<Settlement> = {},
  ): Promise<boolean | undefined> {
    if (!delivery) throw new Error('nothing was delivered');
    const { id, fence } = delivery;
    const settlement = { action, id, fence, delayMs: 0, reason: '', ...given };
    return (await this.serve({ settlements: [settlement] })).settled[0];
  }

  /** Whether the message has moved to the dead-letter queue. */
  async reject(id: string, rules: Partial<QueueRules> = {}): Promise<boolean> {
    return (await this.store.reject(this.rules(rules), id, 'withdrawn')).deadLettered.length > 0;
  }

  /** Reads all pages, passing each cursor through its string form. */
  async pages(state: ListedState, limit: number, maxBytes = Infinity): Promise<(readonly ListedMessage[])[]> {
    const pages = [];
    let after: ListCursor | undefined;
    do {
      const { messages, next } = await this.store.list(this.queue, { state, limit, maxBytes, after });
      pages.push(messages);
      after = next && decodeListCursor(encodeListCursor(next), state);
    } while (after);
    return pages;
  }

  /** The payloads of all pages, joined. */
  async listed(state: ListedState, limit: number): Promise<string> {
    return (await this.pages(state, limit)).flatMap((page) => page.map(({ data }) => data)).join('');
  }

  async keep({ id, fence }: Delivery, visibilityMs: number): Promise<string | undefined> {
    return (await this.store.renew([{ queue: this.queue, id, fence, visibilityMs }]))[0];
  }
}

/** The documented contract of `QueueStore`. */
export function describeQueueStore(name: string, options: StoreSuiteOptions): void {
  describe(`queues on ${name}`, () => {
    let queue = '';
    let queues = 0;
    let a!: Peer;
    let b!: Peer;
    const peer = async (): Promise<Peer> => {
      const made = new Peer(queue);
      made.store = await options.create({
        wake: (woken) => void made.woken.push(woken),
        wakeAll: () => undefined,
        deliver: (_queue, delivery) => void made.handed.push(delivery),
      });
      return made;
    };

    beforeAll(() => options.open?.());
    afterAll(() => options.close?.());
    beforeEach(async () => {
      queue = `suite-${++queues}`;
      [a, b] = [await peer(), await peer()];
    });

    it('delivers each message once, in FIFO order', async () => {
      for (const data of ['1', '2', '3']) await a.push(data);
      expect(await b.data(2)).toBe('12');
      expect(await a.data()).toBe('3');
      expect(await a.data()).toBe('');
    });

    it('delivers the newest first in a LIFO queue', async () => {
      for (const data of ['1', '2', '3']) await a.push(data, {}, { newestFirst: true });
      expect(await b.data()).toBe('321');
    });

    it('delivers by priority, also on redelivery [19]', async () => {
      await a.push('1');
      await a.push('2', { priority: 1 });
      await a.push('3', { priority: -1 });
      const urgent = await b.take();
      expect(urgent?.data).toBe('3');
      await b.end(urgent, 'nack');
      expect(await b.data()).toBe('312');
    });

    it('redelivers the message of a paused consumer and refuses its stale operations [1]', async () => {
      await a.push('1');
      const late = await a.take(SHORT_MS);
      await options.wait(SHORT_MS + 50);
      const next = await beforeExpiry(2 * SHORT_MS, async () => {
        const second = await b.take(2 * SHORT_MS);
        const stale: unknown[] = [];
        for (const action of ['ack', 'nack', 'return', 'bury'] as const)
          stale.push(await a.end(late, action));
        stale.push(await a.keep(late!, LONG_MS));
        checkSafety(() => {
          expect(second).toMatchObject({ id: late?.id, deliveries: 2 });
          expect(Number(second?.fence)).toBeGreaterThan(Number(late?.fence));
          expect(stale).toEqual([false, false, false, false, 'gone']);
        });
        expect(await a.take()).toBeUndefined();
        return second;
      });
      // the stale renewal has not changed the timeout either
      await options.wait(2 * SHORT_MS + 50);
      expect(await a.take()).toMatchObject({ id: late?.id, deliveries: 3 });
      expect(await b.end(next)).toBe(false);
    });

    it('accepts a late ack or renewal until the message is redelivered [2]', async () => {
      await a.push('1');
      await a.push('2');
      const [first, second] = [await a.take(SHORT_MS), await a.take(SHORT_MS)];
      await options.wait(SHORT_MS + 50);
      // receiving another message requeues them
      await a.push('0', { priority: -1 });
      const urgent = await b.take();
      expect(urgent?.data).toBe('0');
      await b.end(urgent);
      expect(await a.end(first)).toBe(true);
      expect(await a.keep(second!, LONG_MS)).toBe('renewed');
      expect(await b.data()).toBe('');
      expect(await a.end(second)).toBe(true);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 0 });
    });

    it('accepts a late ack of the last delivery if nothing was received since', async () => {
      await a.push('1');
      const last = await a.take(SHORT_MS, { maxDeliveries: 1 });
      await options.wait(SHORT_MS + 50);
      const settlement = { action: 'ack', id: last!.id, fence: last!.fence, delayMs: 0, reason: '' } as const;
      expect((await a.serve({ settlements: [settlement] }, { maxDeliveries: 1 })).settled).toEqual([true]);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 });
    });

    it('replays the response to a repeated request and refuses an older one [3, 4]', async () => {
      const pushed = a.mark();
      const batch = [a.arrival('1'), a.arrival('2', { dedupe: { id: 'x', ttlMs: LONG_MS } })];
      const push = () => a.store.push(pushed, a.rules(), [batch]);
      const answer = await push();
      expect(await push()).toEqual(answer);
      const take = a.mark();
      const { taken } = await a.serve({ take: 1 }, {}, take);
      expect((await a.serve({ take: 1 }, {}, take)).taken).toEqual(taken);
      const end = a.mark();
      const settlements: Settlement[] = taken.map(({ id, fence }) => ({
        action: 'ack',
        id,
        fence,
        delayMs: 0,
        reason: '',
      }));
      for (let time = 0; time < 2; time++)
        expect((await a.serve({ settlements }, {}, end)).settled).toEqual([true]);
      await expect(a.serve({ take: 1 }, {}, take)).rejects.toMatchObject({ certainty: 'denied' });
      await expect(push()).rejects.toMatchObject({ certainty: 'denied' });
      expect(await b.data()).toBe('2');
    });

    it('restarts the visibility timeout on renewal, and can shorten it [5]', async () => {
      await a.push('1');
      const delivery = await a.take(LONG_MS);
      await beforeExpiry(SHORT_MS, async () => {
        expect(await a.keep(delivery!, SHORT_MS)).toBe('renewed');
        expect(await b.take()).toBeUndefined();
      });
      await options.wait(SHORT_MS + 50);
      expect(await b.take()).toMatchObject({ data: '1' });
    });

    it('dead-letters a failed or expired last delivery and unblocks its key [6, 11]', async () => {
      await a.push('1', { key: 'k' });
      await a.push('2', { key: 'k' });
      const rules = { maxDeliveries: 2 };
      await b.end(await b.take(), 'nack');
      await beforeExpiry(SHORT_MS, async () => {
        await b.take(SHORT_MS, rules);
        expect(await a.data(1, rules)).toBe('');
      });
      await options.wait(SHORT_MS + 50);
      expect(await a.data(9, rules)).toBe('2');
      expect(await a.store.count(queue)).toEqual({
        waiting: 0,
        delayed: 0,
        inFlight: 1,
        dead: 1,
        paused: false,
      });
      const dead = (await a.serve({ take: 1 }, { name: `${queue}:dead` })).taken[0];
      expect(dead).toMatchObject({ data: '1', deliveries: 1, death: { reason: 'timeout', deliveries: 2 } });
      expect(dead?.death?.agoMs).toBeLessThan(LONG_MS);
    });

    it('dead-letters a rejected message with its reason', async () => {
      await a.push('1');
      expect(await b.end(await b.take(), 'bury', { reason: 'no such, address | é' })).toBe(true);
      expect(await b.take()).toBeUndefined();
      const dead = (await a.serve({ take: 1 }, { name: `${queue}:dead` })).taken[0];
      expect(dead?.death).toMatchObject({ reason: 'no such, address | é', deliveries: 1 });
    });

    it('rejects a message by its id in every state, and keeps the order of its key', async () => {
      const ids = [];
      for (const data of '12345') ids.push(await a.push(data, { key: 'k' }));
      const [inFlight = '', backingOff = '', , blocked = ''] = ids;
      const delayed = await a.push('d', { key: 'k', delayMs: LONG_MS });
      const delivery = await b.take();
      const ready = await a.push('r');
      for (const id of [blocked, delayed, ready]) expect(await a.reject(id)).toBe(true);
      expect(await b.data()).toBe('');

      expect(await a.store.reject(a.rules(), inFlight, 'hangs, | é')).toEqual({
        stuck: 0,
        deadLettered: [{ id: inFlight, reason: 'hangs, | é', deliveries: 1 }],
      });
      await b.end(await b.take(), 'nack', { delayMs: LONG_MS });
      expect(await a.reject(backingOff)).toBe(true);
      for (const id of [backingOff, 'unknown', 'no such é', '']) expect(await a.reject(id)).toBe(false);
      expect(await a.reject(ids[2]!, { name: `${queue}-other` })).toBe(false);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 2, delayed: 0, inFlight: 0, dead: 5 });

      expect(await a.store.retryDead(a.rules(), inFlight)).toBe('retried');
      expect([await b.keep(delivery!, LONG_MS), await b.end(delivery)]).toEqual(['gone', false]);
      for (const data of '351') {
        const { taken } = await b.serve({ take: 9 });
        expect(taken).toMatchObject([{ data }]);
        await b.end(taken[0]);
      }
    });

    it('delivers no rejected message while the dead-letter queue is full, and keeps its key blocked', async () => {
      const rules = { maxDead: 1 };
      await a.reject(await a.push('0'));
      const ids = [];
      for (const data of '1234') ids.push(await a.push(data, { key: 'k' }));
      const delivery = await b.take();
      for (const id of [ids[0]!, ids[2]!])
        expect(await a.store.reject(a.rules(rules), id, 'first')).toEqual({ stuck: 1, deadLettered: [] });
      expect([await b.keep(delivery!, LONG_MS), await b.end(delivery)]).toEqual(['gone', false]);
      expect(await b.data(9, rules)).toBe('');

      expect(await a.reject(ids[0]!)).toBe(true);
      await b.end(await b.take());
      expect(await b.serve({ take: 9 })).toMatchObject({
        taken: [{ data: '4' }],
        deadLettered: [{ id: ids[2], reason: 'first' }],
      });
    });

    it('does not let a rejection shorten the retention of dead letters', async () => {
      await a.push('1');
      await b.end(await b.take(), 'bury');
      await options.wait(20);
      await a.reject(await a.push('2'), { keepDeadMs: 1 });
      expect(await a.store.count(queue)).toMatchObject({ dead: 2 });
    });

    it('restores the position of a returned message without counting the delivery [7]', async () => {
      for (const data of ['1', '2', '3']) await a.push(data);
      const first = await b.take();
      expect(await b.end(first, 'return')).toBe(true);
      expect(await b.end(first)).toBe(false);
      const { taken } = await b.serve({ take: 3 });
      expect(taken.map(({ data, deliveries }) => `${data}:${deliveries}`)).toEqual(['1:1', '2:1', '3:1']);
    });

    it('settles the messages of a batch individually [8]', async () => {
      for (const data of ['1', '2', '3']) await a.push(data);
      const { taken } = await b.serve({ take: 3 });
      const settlements = taken.map(({ id, fence, data }): Settlement => {
        return { action: data === '2' ? 'nack' : 'ack', id, fence, delayMs: 0, reason: '' };
      });
      const served = await b.serve({ settlements, take: 9 });
      expect(served.settled).toEqual([true, true, true]);
      expect(served.taken).toMatchObject([{ data: '2', deliveries: 2 }]);
    });

    it('blocks only its own key during a delayed retry [9]', async () => {
      for (const data of ['A', 'B']) await a.push(data, { key: 'k' });
      await a.push('x', { key: 'other' });
      await a.push('y');
      await beforeExpiry(SHORT_MS, async () => {
        await b.end(await b.take(), 'nack', { delayMs: SHORT_MS });
        expect(await b.data()).toBe('xy');
      });
      await options.wait(SHORT_MS + 50);
      const again = await b.take();
      expect(again?.data).toBe('A');
      expect(await b.take()).toBeUndefined();
      await b.end(again);
      expect(await b.data()).toBe('B');
    });

    it('enqueues a delayed message when it is due, and blocks nothing until then [10]', async () => {
      const second = await beforeExpiry(SHORT_MS, async () => {
        await a.push('1', { key: 'k', delayMs: SHORT_MS });
        await a.push('2', { key: 'k' });
        const delivery = await b.take();
        expect(delivery?.data).toBe('2');
        return delivery;
      });
      await options.wait(SHORT_MS + 50);
      await a.push('3', { key: 'k' });
      expect(await b.take()).toBeUndefined();
      await b.end(second);
      const first = await b.take();
      expect(first?.data).toBe('1');
      await b.end(first);
      expect(await b.data()).toBe('3');
    });

    it('keeps a message hidden while the dead-letter queue is full [12]', async () => {
      const rules = { maxDeliveries: 1, maxDead: 1 };
      for (const data of ['1', '2']) await a.push(data);
      for (let time = 0; time < 2; time++) await b.take(SHORT_MS, rules);
      await options.wait(SHORT_MS + 50);
      expect(await b.serve({ take: 9 }, rules)).toMatchObject({ stuck: 1, taken: [] });
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 1, dead: 1 });
    });

    it('redrives a dead letter with a fresh count, regardless of its push options [13]', async () => {
      const dedupe = { id: 'once', ttlMs: LONG_MS };
      await a.push('1', { dedupe, key: 'k' });
      await a.push('2', { key: 'k' });
      await b.end(await b.take(), 'bury');
      expect(await a.store.redrive(a.rules(), 9)).toBe(1);
      const second = await b.take();
      expect(second?.data).toBe('2');
      await b.end(second);
      expect(await b.take()).toMatchObject({ data: '1', deliveries: 1 });
      expect(await a.store.count(queue)).toMatchObject({ dead: 0 });
    });

    it('returns the original id for a duplicate, even after the original is consumed [14]', async () => {
      const dedupe = { id: 'x', ttlMs: 4 * SHORT_MS };
      const again = async () => (await a.store.push(a.mark(), a.rules(), [[a.arrival('2', { dedupe })]]))[0];
      await beforeExpiry(4 * SHORT_MS, async () => {
        const first = await a.push('1', { dedupe });
        const duplicates = [{ id: first, duplicate: true }];
        expect(await again()).toEqual(duplicates);
        const delivery = await b.take();
        expect(await again()).toEqual(duplicates);
        await b.end(delivery);
        expect(await again()).toEqual(duplicates);
        expect(await b.take()).toBeUndefined();
      });
      await options.wait(4 * SHORT_MS + 50);
      expect(await again()).toMatchObject([{ duplicate: false }]);
    });

    it('returns the original id for a duplicate of a delayed or dead message [14]', async () => {
      for (const given of [{ delayMs: LONG_MS }, {}]) {
        const dedupe = { id: JSON.stringify(given), ttlMs: LONG_MS };
        const first = await a.push('1', { dedupe, ...given });
        if (!given.delayMs) await b.end(await b.take(), 'bury');
        expect(await a.push('2', { dedupe })).toBe(first);
      }
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, delayed: 1, dead: 1 });
    });

    it('counts retention from the time of dead-lettering [13]', async () => {
      const rules = { keepDeadMs: 4 * SHORT_MS };
      const buryOne = async (): Promise<void> => {
        const { id, fence } = (await b.take(LONG_MS, rules))!;
        await b.serve({ settlements: [{ action: 'bury', id, fence, delayMs: 0, reason: '' }] }, rules);
      };
      for (const data of ['1', '2']) await a.push(data, {}, rules);
      await buryOne();
      await options.wait(4 * SHORT_MS + 50);
      await buryOne();
      await a.store.redrive(a.rules(rules), 9);
      expect(await b.data()).toBe('2');
    });

    it('applies maxLength to whole batches and never to redeliveries [16, 17]', async () => {
      const rules = { maxLength: 2 };
      const batch = ['1', '2', '3'].map((data) => a.arrival(data));
      const few = batch.slice(0, 2);
      expect(await a.store.push(a.mark(), a.rules(rules), [batch, few, batch.slice(2)])).toEqual([
        'full',
        few.map(({ id }) => ({ id, duplicate: false })),
        'full',
      ]);
      const first = await b.take();
      expect(await a.push('4', {}, rules)).toBe('full');
      await b.end(first, 'nack');
      expect(await b.data()).toBe('12');
    });

    it('delivers nothing while paused, but accepts settlements [18]', async () => {
      for (const data of ['1', '2']) await a.push(data);
      const first = await b.take();
      await a.store.pause(queue, true);
      expect(await a.store.count(queue)).toMatchObject({ paused: true, waiting: 1 });
      expect(await b.keep(first!, LONG_MS)).toBe('renewed');
      const { id, fence } = first!;
      const settlements: Settlement[] = [{ action: 'ack', id, fence, delayMs: 0, reason: '' }];
      expect(await b.serve({ settlements, take: 1, waits: true })).toMatchObject({
        settled: [true],
        taken: [],
      });
      await a.store.pause(queue, false);
      await options.wait(50);
      if (!options.polls) {
        await until(() => b.woken.length > 0, 'a wake-up');
        expect(b.woken).toEqual([queue]);
      }
      expect(await b.data()).toBe('2');
    });

    it('resumes and redrives a queue that has never had a message', async () => {
      await a.store.pause(queue, true);
      await a.store.pause(queue, false);
      expect(await a.store.count(queue)).toMatchObject({ paused: false });
      expect(await a.store.redrive(a.rules(), 9)).toBe(0);
    });

    it('dead-letters a message at its TTL only if it was never delivered [21]', async () => {
      const begun = await beforeExpiry(SHORT_MS, async () => {
        for (const data of ['1', '2']) await a.push(data, { ttlMs: SHORT_MS });
        const delivery = await b.take();
        expect(delivery).toBeDefined();
        return delivery;
      });
      await options.wait(SHORT_MS + 50);
      expect(await b.take()).toBeUndefined();
      expect(await b.end(begun)).toBe(true);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 0, dead: 1 });
    });

    if (options.polls) {
      it('makes waiters poll with backoff', async () => {
        const responses = [];
        for (let time = 0; time < 12; time++) responses.push(await b.serve({ take: 1, waits: true }));
        const times = responses.filter(({ isIdle }) => !isIdle).map(({ nextMs }) => nextMs);
        expect(responses.at(-1)).toMatchObject({ isIdle: true, nextMs: Infinity });
        expect(times[0]).toBeLessThanOrEqual(20);
        expect(times).toEqual(times.toSorted((one, other) => one - other));
        expect(times.at(-1)).toBeGreaterThan(100);
        expect(times.at(-1)).toBeLessThanOrEqual(250);
        // waiters in the same process are still notified immediately
        await b.push('1');
        expect(b.woken).toEqual([queue]);
        expect((await b.serve({ take: 2, waits: true })).nextMs).toBeLessThanOrEqual(20);
      });
    } else {
      it('wakes one waiter per push, and the next if messages remain', async () => {
        const c = await peer();
        for (const each of [b, c])
          expect(await each.serve({ take: 1, waits: true })).toMatchObject({ taken: [] });
        await a.store.push(a.mark(), a.rules(), [['1', '2', '3'].map((data) => a.arrival(data))]);
        await options.wait(50);
        await until(() => b.woken.length + c.woken.length > 0, 'a wake-up');
        expect([...b.woken, ...c.woken]).toEqual([queue]);
        await (b.woken.length > 0 ? b : c).data(1);
        await options.wait(50);
        await until(() => b.woken.length + c.woken.length > 1, 'a second wake-up');
        expect([b.woken, c.woken]).toEqual([[queue], [queue]]);
      });

      it('wakes a waiter when a rejection unblocks a key', async () => {
        const id = await a.push('1', { key: 'k' });
        await a.push('2', { key: 'k' });
        await a.take();
        await b.serve({ take: 1, waits: true, pollMs: 5_000 });
        await a.reject(id);
        await until(() => b.woken.length > 0, 'a wake-up');
        expect(await b.data()).toBe('2');
      });

      it('reports when the next message is due, and wakes a waiter that would poll too late', async () => {
        expect(await b.serve({ take: 1, waits: true })).toMatchObject({ nextMs: Infinity });
        await a.push('1', { delayMs: SHORT_MS });
        await options.wait(20);
        await until(() => b.woken.length > 0, 'a wake-up');
        expect(b.woken).toEqual([queue]);
        const { nextMs } = await b.serve({ take: 1, waits: true });
        expect(nextMs).toBeLessThanOrEqual(SHORT_MS);
        await options.wait(nextMs + 5);
        const delivery = await a.take(SHORT_MS);
        expect(delivery?.data).toBe('1');
        expect((await b.serve({ take: 1, waits: true })).nextMs).toBeLessThanOrEqual(SHORT_MS);
      });
    }

    // covers pushes from a sender that the server already knows
    for (const isKnown of options.hands ? [false, true] : [])
      describe(isKnown ? 'after other pushes' : 'at the first push', () => {
        beforeEach(async () => {
          if (!isKnown) return;
          await a.push('0');
          await a.end(await a.take());
        });

        const WAITS = { take: 1, waits: true, acceptsDirect: true };
        const handedTo = async ({ handed }: Peer): Promise<Delivery> => {
          await until(() => handed.length > 0, 'a message was handed over');
          return handed[0]!;
        };

        it('delivers a message directly to a waiter', async () => {
          await b.serve(WAITS);
          const id = await a.push('1', { metadata: 'trace' });
          const delivery = await handedTo(b);
          expect(delivery).toMatchObject({ id, data: '1', deliveries: 1, key: '', metadata: 'trace' });
          expect(b.woken).toEqual([]);
          expect(await a.take()).toBeUndefined();
          expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 1 });
          expect(await b.serve({ take: 1, seenFence: delivery.fence })).toMatchObject({ taken: [] });
          expect(await b.end(delivery)).toBe(true);
          expect(await a.store.count(queue)).toMatchObject({ waiting: 0, inFlight: 0 });
        });

        it('repeats a lost direct delivery in the next response, with a full timeout', async () => {
          const { lastFence } = await b.serve({ ...WAITS, visibilityMs: 2 * SHORT_MS });
          await a.push('1');
          const lost = await handedTo(b);
          await options.wait(SHORT_MS);
          const step = b.mark();
          const serve = () =>
            b.serve({ ...WAITS, visibilityMs: 2 * SHORT_MS, seenFence: lastFence! }, {}, step);
          for (let time = 0; time < 2; time++) expect((await serve()).taken).toEqual([lost]);
          await options.wait(SHORT_MS + 50);
          expect(await a.take()).toBeUndefined();
          await options.wait(SHORT_MS);
          expect(await a.take()).toMatchObject({ data: '1', deliveries: 2 });
          expect((await b.serve({ take: 1, seenFence: lastFence! })).taken).toEqual([]);
        });

        it('includes a later direct delivery when replaying a lost response', async () => {
          const step = b.mark();
          await b.serve(WAITS, {}, step);
          await a.push('1');
          const lost = await handedTo(b);
          expect((await b.serve(WAITS, {}, step)).taken).toEqual([lost]);
        });

        it('sends only a wake-up if another message is ahead', async () => {
          await b.serve(WAITS);
          await a.store.push(a.mark(), a.rules(), [['1', '2'].map((data) => a.arrival(data))]);
          await until(() => b.woken.length === 1, 'they were told');
          expect(await b.data()).toBe('12');
          await a.push('3', { delayMs: SHORT_MS });
          await b.serve({ ...WAITS, pollMs: 2 * SHORT_MS });
          await options.wait(SHORT_MS + 20);
          await a.push('4');
          await until(() => b.woken.length === 2, 'they were told again');
          expect(await b.data()).toBe('34');
          await b.serve(WAITS);
          await a.store.pause(queue, true);
          await a.push('5');
          await until(() => b.woken.length === 3, 'they were told of a paused queue');
          expect(b.handed).toEqual([]);
        });

        it('delivers a resent push directly once, and requeues it after a nack', async () => {
          const [step, arrival, c] = [a.mark(), a.arrival('1'), await peer()];
          await b.serve(WAITS);
          await options.wait(20);
          await c.serve(WAITS);
          for (let time = 0; time < 2; time++) await a.store.push(step, a.rules(), [[arrival]]);
          const first = await handedTo(b);
          await a.push('2');
          const second = await handedTo(c);
          expect([b.handed.length, first.data, second.data]).toEqual([1, '1', '2']);
          expect(BigInt(second.fence)).toBeGreaterThan(BigInt(first.fence));
          await a.push('3');
          expect(await a.end(first, 'nack')).toBe(true);
          expect(await a.take()).toMatchObject({ data: '1', deliveries: 2 });
        });

        it('lets no message overtake those for which a waiter was woken', async () => {
          const c = await peer();
          await b.serve(WAITS);
          await options.wait(20);
          await c.serve(WAITS);
          await a.store.push(a.mark(), a.rules(), [['1', '2'].map((data) => a.arrival(data))]);
          await a.push('3');
          await until(() => c.woken.length === 1, 'the second one was told');
          expect(await c.data()).toBe('123');
        });

        it('wakes other waiters if a delivery may expire before their next poll', async () => {
          const c = await peer();
          await b.serve({ ...WAITS, visibilityMs: SHORT_MS });
          await options.wait(20);
          await c.serve(WAITS);
          await a.push('1');
          expect(await handedTo(b)).toMatchObject({ data: '1' });
          await until(() => c.woken.length === 1, 'the other one was told');
        });

        it('skips departed waiters', async () => {
          const c = await peer();
          await b.serve(WAITS);
          await options.wait(20);
          await c.serve(WAITS);
          await b.serve({ acceptsDirect: true, unsubscribes: true });
          await a.push('1');
          expect(await handedTo(c)).toMatchObject({ data: '1' });
          expect([...b.handed, ...b.woken]).toEqual([]);
        });
      });

    it('lists queues without their dead-letter queues', async () => {
      await a.push('1');
      await b.end(await b.take(), 'bury');
      await a.push('2', {}, { name: `${queue}-more` });
      const names = new Set<string>();
      for await (const page of b.store.names()) for (const name of page) names.add(name);
      expect([...names].filter((name) => name.startsWith(queue)).sort()).toEqual([queue, `${queue}-more`]);
      expect([...names].filter((name) => name.endsWith(':dead'))).toEqual([]);
    });

    it('finds the keys that have blocked messages', async () => {
      const keys = ['alone', 'a%20b', 'unknown'];
      expect(await a.store.blockedKeys(queue, keys)).toEqual([]);
      for (const key of ['a%20b', 'a%20b', 'alone', 'other', 'other']) await a.push('1', { key });
      const held = await b.take();
      expect(await a.store.blockedKeys(queue, keys)).toEqual(['a%20b']);
      await b.end(held);
      expect(await a.store.blockedKeys(queue, keys)).toEqual([]);
    });

    it('lists deliverable messages in delivery order, then blocked ones in the order of their key', async () => {
      expect(await a.pages('waiting', 9)).toEqual([[]]);
      await a.push('0', { key: 'k' });
      const held = await b.take();
      for (const [data, priority] of [
        ['5', 1],
        ['6', 0],
        ['7', -1],
        ['8', 1],
        ['9', -1],
      ] as const)
        await a.push(data, { key: 'k', priority });
      await a.push('4', { priority: 1 });
      await a.push('2', { metadata: 'trace' });
      await a.push('3');
      const first = await a.push('1', { priority: -1 });
      await a.push('0', { delayMs: LONG_MS });
      await b.end(await b.take(), 'nack');

      for (const limit of [1, 2, 3, 5, 100]) expect(await a.listed('waiting', limit)).toBe('123456789');
      const pages = await a.pages('waiting', 3);
      expect(pages.map((page) => page.length)).toEqual([3, 3, 3]);
      expect(pages[0]?.[0]).toEqual({ id: first, data: '1', key: '', deliveries: 1, blocked: false });
      expect(pages[1]?.[1]).toMatchObject({ data: '5', key: 'k', deliveries: 0, blocked: true });

      const { taken } = await b.serve({ take: 9 });
      expect(taken.map(({ data, deliveries }) => `${data}:${deliveries}`)).toEqual([
        '1:2',
        '2:1',
        '3:1',
        '4:1',
      ]);
      await b.end(held);
      expect(await a.listed('waiting', 2)).toBe('56789');
    });

    it('lists the messages of a LIFO queue newest first', async () => {
      for (const data of '123') await a.push(data, {}, { newestFirst: true });
      expect(await a.listed('waiting', 1)).toBe('321');
    });

    it('lists each blocked message once among many keys', async () => {
      const heads = Array.from({ length: 1_200 }, (_, n) => a.arrival('0', { key: `k${n}` }));
      const blocked = ['1', '2', '3'].flatMap((data) =>
        heads.slice(0, 30).map(({ key }) => a.arrival(data, { key })),
      );
      await a.store.push(a.mark(), a.rules(), [heads, blocked]);
      const listed = (await a.pages('waiting', 20)).flat();
      expect(listed.slice(0, heads.length).map(({ id }) => id)).toEqual(heads.map(({ id }) => id));
      const rest = listed.slice(heads.length);
      expect(rest.map(({ id }) => id).sort()).toEqual(blocked.map(({ id }) => id).sort());
      expect(rest.map(({ data }) => data).join('')).toBe('123'.repeat(30));
    });

    it('lists delayed messages and retries by due time', async () => {
      await a.push('3', { key: 'k' });
      await b.end(await b.take(), 'nack', { delayMs: 20 * LONG_MS });
      await a.push('4', { delayMs: 30 * LONG_MS, priority: -1 });
      await a.store.push(a.mark(), a.rules(), [
        ['1', '2'].map((data) => a.arrival(data, { delayMs: 10 * LONG_MS })),
      ]);
      await a.push('0');
      for (const limit of [1, 3, 100]) expect(await a.listed('delayed', limit)).toBe('1234');
      const retry = (await a.pages('delayed', 9))[0]?.[2];
      expect(retry).toMatchObject({ key: 'k', deliveries: 1, blocked: false });
      expect(retry?.dueInMs).toBeGreaterThan(10 * LONG_MS);
      expect(retry?.dueInMs).toBeLessThanOrEqual(20 * LONG_MS);
    });

    it('lists without enqueuing due messages or reclaiming expired deliveries', async () => {
      await a.push('1');
      await b.take(SHORT_MS);
      await a.push('2', { delayMs: SHORT_MS });
      await options.wait(SHORT_MS + 50);
      expect(await a.listed('waiting', 9)).toBe('');
      expect((await a.pages('delayed', 9))[0]?.[0]?.dueInMs).toBeLessThan(0);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, delayed: 1, inFlight: 1 });
    });

    it('lists the messages in flight by the age of their delivery, which a renewal does not change', async () => {
      for (const data of '123') await a.push(data, { key: data });
      await a.push('4', { key: '1' });
      const first = await b.take();
      await options.wait(SHORT_MS);
      await b.take(2 * LONG_MS);
      await b.take();
      await b.keep(first!, 9 * LONG_MS);
      expect(await a.listed('in-flight', 2)).toBe('123');
      const [oldest, second] = (await a.pages('in-flight', 9)).flat();
      expect(oldest).toMatchObject({ id: first?.id, key: '1', deliveries: 1, blocked: false });
      expect(oldest!.heldMs! - second!.heldMs!).toBeGreaterThan(SHORT_MS / 2);
      expect(oldest?.heldMs).toBeLessThan(LONG_MS);
      expect(oldest?.dueInMs).toBeGreaterThan(8 * LONG_MS);
    });

    it('limits a listed page in bytes, and continues after a message that has left', async () => {
      for (const size of [5_000, 1_000, 1_000, 1_000]) await a.push('1'.repeat(size));
      expect((await a.pages('waiting', 9, 2_500)).map((page) => page.length)).toEqual([1, 2, 1]);
      const query = { state: 'waiting', limit: 1, maxBytes: Infinity } as const;
      const { next } = await a.store.list(queue, query);
      await b.end(await b.take());
      expect((await a.store.list(queue, { ...query, limit: 9, after: next })).messages).toHaveLength(3);
    });

    it('purges everything not in flight in batches, and leaves no key blocked', async () => {
      for (let n = 0; n < 5; n++) await a.push('1', { key: n % 2 ? 'k' : '' });
      await a.push('2', { delayMs: LONG_MS, key: 'k' });
      const first = await b.take();
      expect(await a.store.purge(queue, 3)).toBe(3);
      expect(await a.store.purge(queue, 100)).toBe(2);
      expect(await a.store.count(queue)).toMatchObject({ waiting: 0, delayed: 0, inFlight: 1 });
      expect(await b.end(first)).toBe(true);
      await a.push('3', { key: 'k' });
      expect(await b.data()).toBe('3');
    });
  });
}
