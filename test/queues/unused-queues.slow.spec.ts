/** Redis expires such keys by itself; see `redis-keys.slow.spec.ts`. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createQueueStore } from '../../lib/queues/queue-runtime.js';
import { Peer } from './store-suite.js';
import { VIRTUAL_TIME_STORES, type VirtualTimeStore } from './virtual-time.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

describe.each(VIRTUAL_TIME_STORES.filter(({ name }) => name !== 'Redis'))('queues on $name', ({ start }) => {
  let fixture: VirtualTimeStore;
  beforeAll(async () => {
    fixture = await start();
  });
  afterAll(() => fixture.stop());

  const peerOf = (queue: string): Peer => Object.assign(new Peer(queue), { store: fixture.store });

  /** Starts other processes, which sweep, and lists what remains. */
  async function namesAfter(ms: number): Promise<string[]> {
    await fixture.advance(ms);
    const ignore = (): void => undefined;
    for (let starts = 0; starts < 2; starts++) {
      const other = createQueueStore(fixture.link, 'other', {
        wake: ignore,
        wakeAll: ignore,
        deliver: ignore,
      });
      await other.open?.();
      other.close();
    }
    const names: string[] = [];
    for await (const page of fixture.store.names()) names.push(...page);
    return names.sort();
  }

  it('are forgotten once they are unused and hold nothing, and their fencing tokens keep increasing', async () => {
    const drained = peerOf('drained');
    await drained.push('1', { key: 'k', dedupe: { id: 'x', ttlMs: 1_000 } });
    const first = await drained.take();
    await drained.end(first);
    await peerOf('waiting').push('1');
    await fixture.store.pause('paused', true);
    const failed = peerOf('failed');
    const letters = Array.from({ length: 150 }, () => failed.arrival('1', { ttlMs: 1 }));
    await fixture.store.push(failed.mark(), failed.rules(), [letters]);
    await fixture.advance(10);
    await failed.take(1, { keepDeadMs: 3 * DAY_MS });

    expect(await namesAfter(HOUR_MS / 2)).toEqual(['drained', 'failed', 'paused', 'waiting']);
    expect(await namesAfter(2 * DAY_MS)).toEqual(['failed', 'paused', 'waiting']);
    expect(await fixture.store.count('failed')).toMatchObject({ dead: 150 });
    expect(await namesAfter(3 * DAY_MS)).toEqual(['paused', 'waiting']);

    const { link } = fixture;
    if ('ask' in link) {
      const rowsOf = (table: string, column: string) =>
        link.ask({
          what: 'read',
          text: `SELECT ${column} FROM ${link.nameOf(table)} ORDER BY 1`,
          values: [],
        });
      expect(await rowsOf('queue_v1', 'name')).toEqual(['virtual:paused', 'virtual:waiting']);
      expect(await rowsOf('queue_message_v1', 'queue')).toEqual(['virtual:waiting']);
      expect(await rowsOf('queue_note_v1', 'name')).toEqual([]);
    }
    await drained.push('2');
    expect(Number((await drained.take())?.fence)).toBeGreaterThan(Number(first?.fence));
    expect(await peerOf('waiting').data()).toBe('1');
  });
});
