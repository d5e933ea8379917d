import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { keepsSession } from '../../../lib/backends/postgres/pooler.js';
import { Locks } from '../../../lib/core/locks.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { Pgbouncer } from '../../support/servers/pgbouncer.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, granted, listenTo, until, untilWoken } from '../../support/backends/redis-fixture.js';

/** Expects a notification long before the waiter would poll. */
async function wakesAtOnce(trial: PostgresFixture, url: string, settings = {}): Promise<void> {
  const { backend, reports } = await trial.connect(postgres(url, { schema: 'public', ...settings }));
  const grant = await granted(backend, trial.claim());
  const place = await busy(backend, trial.claim({ queue: true }));
  const ear = listenTo(place);
  await backend.release(grant);
  expect(await untilWoken(ear)).toBe(1);
  expect(await place.retry()).toMatchObject({ fence: expect.any(BigInt) });
  expect(reports).toEqual([]);
}

describe('behind a session pooler', () => {
  it('waiters are notified', async () => {
    const trial = await PostgresFixture.open();
    const bouncer = await Pgbouncer.start(trial.server, 20, 'session');
    try {
      await wakesAtOnce(trial, bouncer.url);
    } finally {
      await trial.stopAll();
      await bouncer.stop();
      await trial.close();
    }
  });
});

describe('behind a transaction pooler', () => {
  let trial: PostgresFixture;
  let bouncer: Pgbouncer;
  beforeAll(async () => {
    trial = await PostgresFixture.open();
    bouncer = await Pgbouncer.start(trial.server);
  });
  afterAll(async () => {
    await trial.stopAll();
    await bouncer.stop();
    await trial.close();
  });

  it('locks work, and the fallback to polling is reported once', async () => {
    const { backend, reports } = await trial.connect(postgres(bouncer.url, { schema: 'public' }));
    expect(reports.map(String)).toEqual([
      `BackendError: Cannot LISTEN on PostgreSQL at 127.0.0.1:${bouncer.port}, so waiting falls back to polling: the connection goes through a transaction pooler (set \`listen\` to a direct URL).`,
    ]);
    const grants = await Promise.all(
      Array.from({ length: 30 }, (_, n) => granted(backend, trial.claim({ key: `trial:${n}` }))),
    );
    expect(await backend.renew(grants)).toEqual(grants.map(() => 'renewed'));
    for (const grant of grants) expect(await backend.release(grant)).toBe('released');
    expect(reports).toHaveLength(1);
  });

  it('every instance detects the pooler when many start concurrently', async () => {
    const small = await Pgbouncer.start(trial.server, 2);
    const start = async (): Promise<boolean> => {
      const one = new pg.Client(small.url);
      await one.connect();
      try {
        return await keepsSession(systemClock, one, new pg.Client(small.url));
      } finally {
        await one.end();
      }
    };
    try {
      for (let round = 0; round < 5; round++)
        expect(await Promise.all(Array.from({ length: 8 }, start))).toEqual(Array(8).fill(false));
    } finally {
      await small.stop();
    }
  });

  it('waiters are notified if the LISTEN connection bypasses it', async () => {
    await wakesAtOnce(trial, bouncer.url, { listen: trial.server.url });
  });

  it('mutual exclusion holds, and a waiter acquires soon after the release', async () => {
    const services = [
      new Locks(postgres(bouncer.url, { schema: 'public' }), { prefix: 'interlock' }),
      new Locks(postgres(trial.server.url, { schema: 'public' }), { prefix: 'interlock' }),
    ];
    for (const locks of services) await locks.start();
    let inside = 0;
    const turn = async (n: number): Promise<void> => {
      await services[n % 2]!.using('k', { wait: '20s' }, async () => {
        expect(++inside).toBe(1);
        await Promise.resolve();
        inside--;
      });
    };
    await Promise.all(Array.from({ length: 20 }, (_, n) => turn(n)));
    const [behind, direct] = services as [Locks, Locks];
    const lease = await direct.acquire('k');
    const waiter = behind.acquire('k', { wait: '30s' });
    await until(async () => (await direct.inspect('k'))?.waiting === 1, 'the waiter');
    const startMs = performance.now();
    await lease.release();
    await (await waiter).release();
    checkTiming(() => expect(performance.now() - startMs).toBeLessThan(10_000));
    for (const locks of services) await locks.stop();
  });
});
