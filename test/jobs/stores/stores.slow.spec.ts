import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { LockService } from 'nestjs-interlock';
import { systemClock } from '../../../lib/common/time/clock.js';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import { createJobLogStore } from '../../../lib/jobs/records/stores/create-store.js';
import {
  JOB_STORE_KINDS,
  type ExchangeResult,
  type JobLogStore,
  type LogPosition,
  type LogPage,
} from '../../../lib/jobs/records/job-log-store.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { IS_SAMPLED } from '../../support/variants.js';
import { TESTED_WORLDS, WORLDS, type Running } from '../support/store-servers.js';

it('covers every kind of job log store', () => {
  expect(new Set(WORLDS.map(({ kind }) => kind))).toEqual(new Set(JOB_STORE_KINDS));
  const names = WORLDS.map(({ name }) => name);
  expect(names).toEqual(
    expect.arrayContaining([
      'memory',
      'Redis',
      'Redis behind Sentinels',
      'a Redis cluster',
      expect.stringMatching(/MariaDB|MySQL/),
    ]),
  );
});

const nothing = (log: string): LogPosition => ({ log, generation: 0, length: 0 });
const positionOf = ({ log, generation, tail }: LogPage): LogPosition => ({
  log,
  generation,
  length: tail.length,
});
const entriesOf = ({ tail }: LogPage): string[] => tail.split('\n').map((line) => line.replace(/^\d+ /, ''));

function only({ pages }: ExchangeResult): LogPage {
  expect(pages).toHaveLength(1);
  return pages[0] as LogPage;
}

describe.each(TESTED_WORLDS)('the job log store on $name', ({ start, kind }) => {
  const trial = new BackendFixture();
  let running: Running;
  let prefixes = 0;
  const services: LockService[] = [];

  beforeAll(async () => {
    running = await start();
  });
  afterAll(async () => {
    await Promise.all(services.map((service) => service.stop()));
    await trial.stopAll();
    await running.stop();
  });

  async function open(prefix = `trial-${++prefixes}`): Promise<JobLogStore> {
    const { backend } = await trial.start(running.connect());
    const link = backend.link?.();
    if (!link) throw new Error('the backend has no link');
    return createJobLogStore(link, prefix, {
      clock: systemClock,
      callTimeoutMs: 30_000,
      warn: () => undefined,
    });
  }

  it('returns appended entries with the server time', async () => {
    const store = await open();
    const before = await store.exchange(undefined, [nothing('a')]);
    expect(before.pages).toEqual([]);
    const answer = await store.exchange({ log: 'a', entry: '["x"]', position: nothing('a') }, []);
    const page = only(answer);
    expect(page).toMatchObject({ log: 'a', generation: 0, base: undefined });
    expect(page.tail).toMatch(/^\d{13} \["x"\]\n$/);
    expect(Math.abs(answer.nowMs - Date.now())).toBeLessThan(60_000);
    expect(Number(page.tail.slice(0, 13))).toBeGreaterThanOrEqual(before.nowMs);
  });

  it('returns only the logs that have changed', async () => {
    const store = await open();
    const other = await open(`trial-${prefixes}`);
    const a = only(await store.exchange({ log: 'a', entry: '1', position: nothing('a') }, []));
    const b = only(await other.exchange({ log: 'a.b', entry: '1', position: nothing('a.b') }, []));
    expect((await store.exchange(undefined, [positionOf(a), positionOf(b)])).pages).toEqual([]);
    await other.exchange({ log: 'a', entry: '2', position: nothing('a') }, []);
    const { pages } = await store.exchange({ log: 'a.b', entry: '2', position: positionOf(b) }, [
      positionOf(a),
    ]);
    expect(new Map(pages.map((page) => [page.log, entriesOf(page)]))).toEqual(
      new Map([
        ['a', ['1', '2', '']],
        ['a.b', ['1', '2', '']],
      ]),
    );
    const all = await other.exchange(undefined, 'all');
    expect(new Map(all.pages.map(({ log, base }) => [log, base]))).toEqual(
      new Map([
        ['a', undefined],
        ['a.b', undefined],
      ]),
    );
    expect((await (await open()).exchange(undefined, 'all')).pages).toEqual([]);
  });

  it('omits auxiliary logs from a full read, and finds one change among 2,000 positions', async () => {
    const store = await open();
    const log = '~~output:a';
    const page = only(await store.exchange({ log, entry: '1', position: nothing(log) }, []));
    const others = Array.from({ length: 2_000 }, (_, index) => nothing(`tenant:${index}`));
    expect((await store.exchange(undefined, 'all')).pages).toEqual([]);
    expect(only(await store.exchange(undefined, [...others, nothing(log)]))).toEqual(page);
    expect((await store.exchange(undefined, [...others, positionOf(page)])).pages).toEqual([]);
  });

  it('compacts once, up to the position of the writer, and keeps later entries', async () => {
    const store = await open();
    const other = await open(`trial-${prefixes}`);
    const first = only(await store.exchange({ log: 'a', entry: '1', position: nothing('a') }, []));
    await other.exchange({ log: 'a', entry: '2', position: nothing('a') }, []);
    const known = positionOf(first);
    const folded = only(
      await store.exchange({ log: 'a', entry: '3', position: known, base: '{"sum":1}' }, []),
    );
    expect([folded.generation, entriesOf(folded)]).toEqual([1, ['2', '3', '']]);
    // the loser of the race only appends its entry
    const late = only(await other.exchange({ log: 'a', entry: '4', position: known, base: '{"sum":9}' }, []));
    expect([late.generation, late.base, entriesOf(late)]).toEqual([1, '{"sum":1}', ['2', '3', '4', '']]);
    const again = await other.exchange(undefined, [{ log: 'a', generation: 1, length: 0 }]);
    expect(only(again).base).toBeUndefined();
  });

  it('deletes a log with its base, unless it has changed or belongs to another prefix', async () => {
    const [store, other] = [await open(), await open()];
    const first = positionOf(
      only(await store.exchange({ log: 'a', entry: '1', position: nothing('a') }, [])),
    );
    await other.exchange({ log: 'a', entry: '1', position: nothing('a') }, []);
    const second = only(await store.exchange({ log: 'a', entry: '2', position: first }, []));
    await store.delete(first);
    expect(only(await store.exchange(undefined, 'all'))).toEqual(second);
    const append = { log: 'a', entry: '3', position: positionOf(second), base: '{}' };
    const compacted = only(await store.exchange(append, []));
    await store.delete(first);
    await other.delete(positionOf(compacted));
    expect(only(await store.exchange(undefined, 'all'))).toEqual(compacted);
    await store.delete(positionOf(compacted));
    expect((await store.exchange(undefined, 'all')).pages).toEqual([]);
    const again = await store.exchange({ log: 'a', entry: '4', position: { ...first, generation: -1 } }, []);
    expect([only(again).generation, only(again).base, entriesOf(only(again))]).toEqual([
      0,
      undefined,
      ['4', ''],
    ]);
    expect((await other.exchange(undefined, 'all')).pages).toHaveLength(1);
  });

  it('keeps all concurrent appends in one order', async () => {
    const stores = await Promise.all([open('crowd'), open('crowd'), open('crowd')]);
    const entries = Array.from({ length: 30 }, (_, nth) => String(nth));
    const add = async (entry: string, nth: number): Promise<unknown> =>
      stores[nth % 3]?.exchange({ log: 'a', entry, position: nothing('a') }, []);
    await Promise.all(entries.map(add));
    const seen = await Promise.all(stores.map((store) => store.exchange(undefined, 'all')));
    const orders = seen.map((answer) => entriesOf(only(answer)));
    expect([...(orders[0] ?? [])].sort()).toEqual([...entries, ''].sort());
    expect(orders[1]).toEqual(orders[0]);
    expect(orders[2]).toEqual(orders[0]);
  });

  // The other stores append atomically, and have far higher size limits.
  if (kind !== 'documents') return;

  async function openClients(count: number): Promise<JobLogClient[]> {
    const settings = { prefix: `trial-${++prefixes}`, callTimeout: '30s', startTimeout: '30s' } as const;
    const added = Array.from({ length: count }, () => new LockService(running.connect(), settings));
    services.push(...added);
    const clients = added.map((service) => new JobLogClient(runtimeOf(service).context.server));
    await Promise.all(clients.map((client) => client.readAll()));
    return clients;
  }

  it('lets 24 replicas join, record runs of one job and race for a pending run, all at once', async () => {
    const clients = await openClients(24);
    const each = <T>(work: (client: JobLogClient, replica: string) => Promise<T>): Promise<T[]> =>
      Promise.all(clients.map((client, index) => work(client, `web-${index}`)));
    const order = { id: 'manual', tickMs: 0, cause: 'manual', attempt: 1 } as const;
    await each((client, replica) => client.addReplicaEntry({ type: 'alive', replica, jobs: ['a'] }, []));
    await each((client, replica) =>
      client.add('a', { type: 'begin', order: { ...order, id: replica, cause: 'cron' }, replica }),
    );
    await each((client) => client.add('a', { type: 'order', order }));
    const states = await each((client, replica) => client.add('a', { type: 'begin', order, replica }));
    await each((client, replica) => client.addReplicaEntry({ type: 'alive', replica }, ['a']));
    expect(new Set(states.map((state) => state.run('manual')?.replica)).size).toBe(1);
    for (const client of clients)
      expect([client.replicas.all.length, client.job('a').data.runs.length]).toEqual([24, 25]);
  });

  it('holds five replicas with different lists of 1,000 long job names', async () => {
    const clients = await openClients(5);
    const jobs = Array.from({ length: 1_004 }, () => randomUUID().padEnd(150, 'ü'));
    const planned = jobs.slice(4, IS_SAMPLED ? 24 : 1_000);
    for (const job of planned)
      await clients[0]?.add(job, { type: 'plan', plan: { job, pattern: '0 3 * * *' } });
    for (const [index, client] of clients.entries()) {
      const own = jobs.slice(index, index + 1_000);
      await client.addReplicaEntry(
        { type: 'alive', replica: `web-${index}`, jobs: own },
        index === 1 ? own : planned,
      );
      expect(client.states.filter(({ data }) => data.plan)).toHaveLength(planned.length);
      expect(client.replicas.withJob(jobs[4] ?? '', 0)).toHaveLength(index + 1);
    }
  }, 120_000);
});
