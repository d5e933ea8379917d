import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { LockBackend } from 'nestjs-interlock';
import type { ScheduleFilter, ScheduleRow, ScheduleStore } from '../../../lib/jobs/stored/schedule-store.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { until } from '../../support/until.js';
import {
  creation,
  deletion,
  EVERYTHING,
  FAR_MS,
  namesOf,
  replacement,
  rowOf,
  storeOf,
} from '../support/schedule-rows.js';
import { TESTED_WORLDS, type Running } from '../support/store-servers.js';

/** Names that a collation, an encoding, a pattern or an escape could confuse. */
const NAMES = [
  ['a', 'A', 'a ', ' a', 'a\n', 'a:b', 'a/b', '.', '..', '$a'],
  ['a%', 'a_', 'ab', 'a.', 'a*', 'a\\', "a'", 'a"', 'a?'],
  ['a!', 'a!21', 'a~', 'a~~', 'a~7e', 'a\x01', 'a\x7f'],
  ['\u00e9', 'e\u0301', 'e', 'ß', 'ss', '\ufeffa'],
  ['\uffff', '😀', '😁', 'a\u{10ffff}z', '界'.repeat(150), '😀'.repeat(75)],
].flat();

describe.each(TESTED_WORLDS)('the schedule store on $name', ({ name, start, kind }) => {
  const fixture = new BackendFixture();
  let running: Running;
  let backends: LockBackend[];
  let prefixes = 0;
  /** Two processes with the same prefix. */
  let store: ScheduleStore;
  let other: ScheduleStore;

  const open = (client: number, prefix = `trial-${prefixes}`): Promise<ScheduleStore> =>
    storeOf(backends[client] as LockBackend, prefix);

  beforeAll(async () => {
    running = await start();
    backends = [
      (await fixture.start(running.connect())).backend,
      (await fixture.start(running.connect())).backend,
    ];
  });
  beforeEach(async () => {
    prefixes++;
    [store, other] = await Promise.all([open(0), open(1)]);
  });
  afterAll(async () => {
    await fixture.stopAll();
    await running.stop();
  });

  async function add(...rows: ScheduleRow[]): Promise<void> {
    expect(await store.write(rows.map(creation))).toEqual(rows.map(() => true));
  }

  async function listAll(filter: Partial<ScheduleFilter>): Promise<string[]> {
    const names: string[] = [];
    let after: string | undefined;
    do {
      const page = await other.list({ ...EVERYTHING, ...filter, after });
      expect(page.rows.length).toBeLessThanOrEqual(filter.limit ?? EVERYTHING.limit);
      names.push(...namesOf(page));
      after = page.next;
    } while (after !== undefined);
    return names;
  }

  it('is empty at first, also for two processes that start together, and reports the server time', async () => {
    const results = await Promise.all([
      store.read(['a']),
      other.read([]),
      other.due('report', 1, 0),
      store.overdue([], 0, 1),
    ]);
    for (const { nowMs, rows } of results) {
      expect(rows).toEqual([]);
      expect(Number.isInteger(nowMs)).toBe(true);
      expect(Math.abs(nowMs - Date.now())).toBeLessThan(60_000);
    }
    expect(await store.list(EVERYTHING)).toEqual({ rows: [], next: undefined });
    expect(await store.write([])).toEqual([]);
  });

  it('returns every field as it was written', async () => {
    const text = JSON.stringify({ quotes: `'"\\ ? $1 \0 \n  `, long: 'x'.repeat(100_000) });
    const rows = [
      rowOf('a', { text, handler: `$!~'"\\?:%`.padEnd(100, '~'), state: 'sixteenLettersAB', dueMs: 0 }),
      rowOf('b', { dueMs: undefined, version: 'V' }),
      rowOf('c', { dueMs: 8_640_000_000_000_000, text: '"\\ud83d"' }),
    ];
    await add(...rows);
    expect(new Set((await other.read(['c', 'missing', 'a', 'b'])).rows)).toEqual(new Set(rows));
    expect((await other.due(rows[0]?.handler ?? '', 1, 0)).rows).toEqual([rows[0]]);
    expect((await other.list(EVERYTHING)).rows).toEqual(rows.slice(1));
  });

  it('applies only the changes of a batch that expect the current version', async () => {
    const [a, b, c, d, e, f] = [
      rowOf('a'),
      rowOf('b'),
      rowOf('c'),
      rowOf('d'),
      rowOf('e', { version: 'v' }),
      rowOf('f'),
    ];
    await add(a, b, c, d, e, f);
    const [created, replaced] = [creation(rowOf('new')), replacement(a, { text: '1' })];
    const cases = [
      [created, true],
      [creation(rowOf('f')), false],
      [replacement({ ...e, version: 'V' }), false],
      [replaced, true],
      [replacement(rowOf('missing')), false],
      [deletion(rowOf('c')), false],
      [deletion(b), true],
      [deletion(rowOf('deleted')), true],
      [{ name: 'd', expected: undefined, row: undefined }, false],
      [{ name: 'absent', expected: undefined, row: undefined }, true],
    ] as const;
    const changes = cases.map(([change]) => change);
    const results = cases.map(([, isApplied]) => isApplied);
    expect(await other.write(changes)).toEqual(results);
    // as after a lost response
    expect(await other.write(changes)).toEqual(results);
    const { rows } = await store.read(changes.map(({ name }) => name));
    expect(new Set(rows)).toEqual(new Set([created.row, replaced.row, c, d, e, f]));
    expect(await listAll({})).toEqual(['a', 'c', 'd', 'e', 'f', 'new']);
  });

  it('gives each row to one of several concurrent batches, in whatever order they name the rows', async () => {
    const names = Array.from({ length: 100 }, (_, index) => `job:${index}`);
    const race = async (changeOf: (name: string) => ReturnType<typeof creation>): Promise<void> => {
      const batches = [names, names.toReversed(), names.toSorted(), names.toSorted().reverse()].map((order) =>
        order.map(changeOf),
      );
      const results = await Promise.all(batches.map((batch, nth) => (nth % 2 ? store : other).write(batch)));
      const winners = batches.flatMap((batch, nth) => batch.filter((_, index) => results[nth]?.[index]));
      expect(winners).toHaveLength(names.length);
      expect(new Set((await store.read(names)).rows)).toEqual(new Set(winners.map(({ row }) => row)));
    };
    await race((name) => creation(rowOf(name)));
    const { rows } = await store.read(names);
    await store.write(rows.slice(0, 50).map(deletion));
    await race((name) => {
      const row = rows.slice(50).find((one) => one.name === name);
      return row ? replacement(row) : creation(rowOf(name));
    });
  });

  it('reports a change as applied even if another one follows at once', async () => {
    await add(rowOf('counter', { text: '0' }));
    const count = async (client: ScheduleStore): Promise<void> => {
      for (let added = 0; added < 10;) {
        const [row] = (await client.read(['counter'])).rows as [ScheduleRow];
        const next = replacement(row, { text: String(Number(row.text) + 1) });
        const [isApplied] = await client.write([next, replacement(rowOf('missing'))]);
        if (isApplied) added++;
      }
    };
    await Promise.all([store, other, store, other].map(count));
    expect((await store.read(['counter'])).rows[0]?.text).toBe('40');
  });

  it("returns a handler's due rows, earliest first, and its next due time", async () => {
    await add(
      ...[900, 0, 10_000, 20].map((dueMs) => rowOf(`at-${dueMs}`, { dueMs })),
      rowOf('never', { dueMs: undefined }),
      rowOf('later', { dueMs: FAR_MS + 2 }),
      rowOf('next', { dueMs: FAR_MS + 1 }),
      ...['Report', 'report!', 'repor'].flatMap((handler) =>
        [1, FAR_MS].map((dueMs) => rowOf(handler + dueMs, { handler, dueMs })),
      ),
    );
    const page = async (limit: number, offset: number): Promise<unknown> => {
      const result = await other.due('report', limit, offset);
      return [...namesOf(result), result.nextMs];
    };
    expect(await page(10, 0)).toEqual(['at-0', 'at-20', 'at-900', 'at-10000', FAR_MS + 1]);
    expect(await page(2, 1)).toEqual(['at-20', 'at-900', FAR_MS + 1]);
    expect(await page(2, 4)).toEqual([FAR_MS + 1]);
    expect(await other.due('unknown', 10, 0)).toMatchObject({ rows: [], nextMs: undefined });
  });

  it('pages through rows with the same due time without repeating any', async () => {
    const names = ['c', 'a', 'd', 'b'];
    await add(...names.map((name) => rowOf(name, { dueMs: 5 })));
    const pages = await Promise.all([0, 2].map((offset) => other.due('report', 2, offset)));
    expect(pages.flatMap(namesOf).sort()).toEqual(names.toSorted());
  });

  it('follows changes of the due time and handler, and deletions, in another process', async () => {
    const [a, b, c, d] = [
      rowOf('a', { dueMs: 1 }),
      rowOf('b', { dueMs: 2 }),
      rowOf('c', { dueMs: 3 }),
      rowOf('d'),
    ];
    await add(a, b, c, d);
    expect(namesOf(await other.due('report', 10, 0))).toEqual(['a', 'b', 'c']);
    await store.write([
      replacement(a, { dueMs: undefined }),
      replacement(b, { handler: 'sync', dueMs: 2 }),
      deletion(c),
      replacement(d, { dueMs: 4 }),
    ]);
    expect(await other.due('report', 10, 0)).toMatchObject({ rows: [{ name: 'd' }], nextMs: undefined });
    expect(namesOf(await other.due('sync', 10, 0))).toEqual(['b']);
  });

  it('finds the overdue rows of other handlers', async () => {
    const { nowMs } = await store.read([]);
    const hour = 3_600_000;
    await add(
      rowOf('handled', { dueMs: 1 }),
      rowOf('old', { handler: 'gone', dueMs: 2 }),
      rowOf('older', { handler: 'Report', dueMs: nowMs - 2 * hour }),
      rowOf('recent', { handler: 'gone', dueMs: nowMs - 1 }),
      ...[0, undefined, FAR_MS].map((dueMs) => rowOf(`at-${dueMs}`, { handler: 'gone', dueMs })),
    );
    const find = async (except: string[], ageMs: number): Promise<string[]> =>
      namesOf(await other.overdue(except, ageMs, 10)).sort();
    expect(await find(['report', "it's"], hour)).toEqual(['old', 'older']);
    expect(await find([], hour)).toEqual(['handled', 'old', 'older']);
    expect(await find(['report', 'Report'], 0)).toEqual(['old', 'recent']);
    expect((await other.overdue([], hour, 2)).rows).toHaveLength(2);
  });

  it('lists by prefix, handler and state, in pages', async () => {
    await add(
      rowOf('a:1'),
      rowOf('a:2', { state: 'paused' }),
      rowOf('a:3', { handler: 'sync' }),
      rowOf('a:4', { handler: 'sync', state: 'paused' }),
      rowOf('a:5', { state: 'done' }),
      rowOf('a'),
      rowOf('b:1'),
    );
    for (const limit of [1, 2, 100]) {
      expect(await listAll({ limit })).toEqual(['a', 'a:1', 'a:2', 'a:3', 'a:4', 'b:1']);
      expect(await listAll({ limit, prefix: 'a:', handler: 'report' })).toEqual(['a:1', 'a:2']);
      expect(await listAll({ limit, states: ['paused', 'done', 'paused'] })).toEqual(['a:2', 'a:4', 'a:5']);
    }
    expect(await listAll({ states: [] })).toEqual([]);
    for (const handler of ['SYNC', 'sync ', 'sýnc']) expect(await listAll({ handler })).toEqual([]);
    expect(namesOf(await store.list({ ...EVERYTHING, prefix: 'b', after: 'a' }))).toEqual(['b:1']);
    expect(namesOf(await store.list({ ...EVERYTHING, prefix: 'a', after: 'b' }))).toEqual([]);
  });

  it('lists the same rows without their text', async () => {
    await add(rowOf('a'), rowOf('b', { state: 'paused', dueMs: 5 }), rowOf('c', { state: 'done' }));
    const filter = { ...EVERYTHING, limit: 1, after: 'a' };
    const [full, brief] = [await other.list(filter), await other.list({ ...filter, omitsText: true })];
    expect(namesOf(full)).toEqual(['b']);
    const keepsText = ['memory', 'ZooKeeper', 'etcd'].includes(name);
    expect(brief).toEqual({
      ...full,
      rows: full.rows.map((row) => (keepsText ? row : { ...row, text: '' })),
    });
  });

  it('compares names and their prefixes exactly', async () => {
    const rows = NAMES.map((name) => rowOf(name, { dueMs: 1 }));
    await add(...rows);
    for (const row of rows) expect((await other.read([row.name])).rows).toEqual([row]);
    expect(new Set((await other.due('report', 100, 0)).rows)).toEqual(new Set(rows));
    const all = await listAll({});
    expect(all.toSorted()).toEqual(NAMES.toSorted());
    expect(await listAll({ limit: 3 })).toEqual(all);
    for (const prefix of NAMES)
      expect(await listAll({ prefix })).toEqual(all.filter((name) => name.startsWith(prefix)));
  });

  it('separates key prefixes', async () => {
    const row = rowOf('a', { dueMs: 1 });
    await add(row, rowOf('b'));
    for (const prefix of [`TRIAL-${prefixes}`, `trial-${prefixes}.`, 'trial-']) {
      const foreign = await open(1, prefix);
      const results = [foreign.read(['a']), foreign.overdue([], 0, 1), foreign.list(EVERYTHING)];
      expect((await Promise.all(results)).flatMap(namesOf)).toEqual([]);
      expect(await foreign.due('report', 1, 0)).toMatchObject({ rows: [], nextMs: undefined });
      expect(await foreign.write([replacement(row)])).toEqual([false]);
      expect(await foreign.write([creation(rowOf('a'))])).toEqual([true]);
    }
    expect((await store.read(['a'])).rows).toEqual([row]);
  });

  if (kind === 'mysql' || kind === 'documents') return;

  it('wakes the listeners with the given addresses, each time', async () => {
    const woken: string[] = [];
    const [first, second, closed] = ['first', 'second', 'closed'].map((name) =>
      other.notifications?.listen(() => void woken.push(name)),
    );
    closed?.close();
    await store.notifications?.notify([]);
    for (const count of [1, 2]) {
      await store.notifications?.notify([closed?.address ?? '', first?.address ?? '']);
      await until(() => woken.length >= count, 'the listener is woken');
    }
    expect(woken).toEqual(['first', 'first']);
    first?.close();
    second?.close();
  });
});
