import { beforeEach, describe, expect, it } from '@jest/globals';
import { checkQueue } from '../../lib/queues/input/queue-name.js';
import type { NewMessage, Delivery, Settlement, QueueRules } from '../../lib/queues/queue-store.js';
import type { SqlLink } from '../../lib/spi/server-link.js';
import { until } from '../support/until.js';
import { Peer } from './store-suite.js';
import type { VirtualTimeStore } from './virtual-time.js';

/** More than one operation enqueues, expires or admits. */
const BACKLOG = 110;

function settlement(delivery: Delivery | undefined, action: Settlement['action'], reason = ''): Settlement {
  return { action, id: delivery!.id, fence: delivery!.fence, delayMs: 0, reason };
}

/** Cases that random sequences reach rarely, or that need more messages than they push. */
export function describeEdgeCases(fixture: () => VirtualTimeStore, isSql: boolean): void {
  describe('in edge cases', () => {
    let queues = 0;
    let queue: string;
    let peer: Peer;
    const use = (name: string): void => {
      queue = name;
      peer = new Peer(name);
      peer.store = fixture().store;
    };
    beforeEach(() => use(`edge-${++queues}`));

    const advance = (ms: number) => fixture().advance(ms);
    const many = (length: number, given: Partial<NewMessage>) =>
      Array.from({ length }, (_, n) => peer.arrival(String(n), given));
    const pushAll = (batch: readonly NewMessage[]) => peer.store.push(peer.mark(), peer.rules(), [batch]);
    const reject = async (rules: Partial<QueueRules> = {}) =>
      peer.serve({ settlements: [settlement(await peer.take(60_000, rules), 'bury', 'invalid')] }, rules);
    const takeDead = async () => peer.take(60_000, { name: checkQueue(`${queue}:dead`) });
    const consume = async (count: number): Promise<string[]> => {
      const consumed: string[] = [];
      while (consumed.length < count) {
        const { taken, more } = await peer.serve({ take: 1 });
        if (!taken[0] && !more) break;
        if (taken[0] && (await peer.end(taken[0]))) consumed.push(taken[0].data);
      }
      return consumed;
    };

    it('keeps the order of a key whose messages have the same delay', async () => {
      const batch = many(12, { key: 'k', delayMs: 200 });
      await pushAll(batch);
      await advance(500);
      expect(await consume(12)).toEqual(batch.map(({ data }) => data));
    });

    it('keeps the order of a key whose messages differ in priority', async () => {
      for (const [n, priority] of ([0, 1, 0, -1] as const).entries())
        await peer.push(String(n), { key: 'k', priority });
      expect(await consume(4)).toEqual(['0', '1', '2', '3']);
    });

    it('lets no message overtake one of its key in a backlog of due messages', async () => {
      await pushAll([
        ...many(BACKLOG, { delayMs: 100 }),
        peer.arrival('first', { key: 'k', delayMs: 200, priority: -1 }),
      ]);
      await advance(500);
      await peer.push('second', { key: 'k', priority: -1 });
      expect(await consume(2)).toEqual(['first', 'second']);
    });

    it('redrives messages that expired together in their order', async () => {
      const batch = many(12, { key: 'k', ttlMs: 100 });
      await pushAll(batch);
      await advance(500);
      await peer.take();
      await peer.store.redrive(peer.rules(), 100);
      expect(await consume(12)).toEqual(batch.map(({ data }) => data));
    });

    it('ignores a settlement from before a redrive', async () => {
      await peer.push('1', { key: 'k' });
      const stale = await peer.take();
      await peer.end(stale, 'bury');
      await peer.store.redrive(peer.rules(), 1);
      expect(await peer.end(stale, 'nack')).toBe(false);
    });

    it('retries a message that started before its ttl ended', async () => {
      await peer.push('1', { ttlMs: 1_000 });
      await peer.end(await peer.take(), 'nack', { delayMs: 1_200 });
      await advance(2_000);
      expect(await peer.take()).toMatchObject({ deliveries: 2 });
    });

    it('accepts a late ack of the last delivery that arrives with a receive', async () => {
      await peer.push('1');
      const settlements = [settlement(await peer.take(100), 'ack')];
      await advance(500);
      expect(await peer.serve({ settlements, take: 1 }, { maxDeliveries: 1 })).toMatchObject({
        settled: [true],
      });
    });

    it('reaches a message behind a backlog of expired ones', async () => {
      await pushAll([...many(2 * BACKLOG, { ttlMs: 100 }), peer.arrival('fresh')]);
      await advance(500);
      expect(await consume(1)).toEqual(['fresh']);
    });

    it('limits a batch by bytes, but delivers an oversized message alone', async () => {
      for (const size of [3_000, 400, 400, 400]) await peer.push('x'.repeat(size));
      for (const length of [1, 2, 1])
        expect((await peer.serve({ take: 9, maxBytes: 1_000 })).taken).toHaveLength(length);
    });

    it('frees room under maxDead when the retention ends', async () => {
      for (const data of ['old', 'new']) {
        await advance(2_000);
        await peer.push(data);
        expect(await reject({ maxDead: 1, keepDeadMs: 1_000 })).toMatchObject({ stuck: 0 });
      }
      await advance(2_000);
      expect(await peer.store.count(queue)).toMatchObject({ dead: 0 });
    });

    it('never redelivers a rejected message that waits for room, and keeps its reason', async () => {
      const rules = { maxDead: 1 };
      await pushAll(many(2, {}));
      await reject(rules);
      await reject(rules);
      await peer.store.purge(`${queue}:dead`, 1);
      await advance(11_000);
      expect(await peer.take(60_000, rules)).toBeUndefined();
      expect(await takeDead()).toMatchObject({ data: '1', death: { reason: 'invalid' } });
    });

    it('keeps both ends of a long error and accepts any characters in it', async () => {
      const reason = '語'.repeat(200);
      await peer.push('1');
      await peer.end(await peer.take(), 'bury', { reason, error: `\ud800\0${'🔒'.repeat(5_000)}` });
      expect((await takeDead())?.death).toMatchObject({
        reason,
        error: `\ufffd\0${'🔒'.repeat(3)} … ${'🔒'.repeat(7)}`,
      });
    });

    it('leaves the room of a duplicate to the next batch', async () => {
      const batches = [many(2, { dedupe: { id: 'same', ttlMs: 60_000 } }), many(1, {})];
      expect(await peer.store.push(peer.mark(), peer.rules({ maxLength: 2 }), batches)).not.toContain('full');
    });

    it('purges messages behind a delayed retry of their key', async () => {
      await pushAll(many(3, { key: 'k' }));
      await peer.end(await peer.take(), 'nack', { delayMs: 1_000 });
      expect(await peer.store.purge(queue, 100)).toBe(3);
    });

    it('purges messages behind an in-flight one of their key', async () => {
      await pushAll(many(3, { key: 'k' }));
      await peer.take();
      expect(await peer.store.purge(queue, 100)).toBe(2);
    });

    it.each([false, true])(
      'reports the age of the oldest message of any priority (LIFO: %s)',
      async (newestFirst) => {
        for (const priority of [1, 1, 0, -1] as const) {
          await peer.push('1', { priority }, { newestFirst });
          await advance(1_000);
        }
        expect((await peer.store.count(queue)).oldestAgeMs).toBeCloseTo(4_000, -1);
      },
    );

    it.each([
      ['has 100 characters', 'q'.repeat(100)],
      ['is "dead"', 'dead'],
    ])('lists a queue whose name %s, and delivers its dead letters', async (_, name) => {
      use(name);
      await peer.push('1');
      await reject();
      expect(await takeDead()).toMatchObject({ data: '1' });
      const names: string[] = [];
      for await (const page of peer.store.names()) names.push(...page);
      expect(names).toContain(name);
    });

    it('does not leave a returned message waiting if it is due for a full dead-letter queue', async () => {
      const rules = { maxDeliveries: 1, maxDead: 1 };
      await pushAll(many(2, {}));
      const { taken } = await peer.serve({ take: 2, visibilityMs: 500 }, rules);
      await advance(1_000);
      await peer.serve({ take: 1 }, rules);
      const served = await peer.serve({ settlements: [settlement(taken[1], 'return')], prefetch: 5 }, rules);
      expect(served).toMatchObject({ settled: [true], taken: [] });
      expect(await peer.store.count(queue)).toMatchObject({ dead: 1, inFlight: 1, waiting: 0 });
    });

    if (!isSql) return;

    it('lets no message overtake one of its key in a backlog of committed messages', async () => {
      const batch = [...many(2 * BACKLOG, {}), peer.arrival('first', { key: 'k', priority: -1 })];
      for (const part of [batch.slice(0, BACKLOG), batch.slice(BACKLOG)]) {
        await peer.store.pushInTransaction!(fixture().transaction!, peer.rules(), part);
        await advance(10);
      }
      await peer.push('second', { key: 'k', priority: -1 });
      expect(await consume(2)).toEqual(['first', 'second']);
    });

    it('deletes expired deduplication records as fast as it creates new ones', async () => {
      const link = fixture().link as SqlLink;
      const text = `SELECT name FROM ${link.nameOf('queue_note_v1')} WHERE name LIKE '%:${queue} o%'`;
      for (let round = 0; round < 2; round++) {
        await advance(70_000);
        await pushAll(many(600, {}).map((one) => ({ ...one, dedupe: { id: one.id, ttlMs: 1_000 } })));
      }
      await until(
        async () => (await link.ask({ what: 'count', text, values: [] })).length === 600,
        'the first records are deleted',
      );
    });
  });
}
