import { Socket } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { PostgresConnections } from '../../../lib/backends/postgres/connections.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { refusalOf } from '../../../lib/backends/postgres/postgres-error.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import type { LockEvent } from '../../../lib/core/telemetry/events.js';
import { Locks } from '../../../lib/core/locks.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, granted, until } from '../../support/backends/redis-fixture.js';

/** The LISTEN connection is outside the pool. */
const LISTENING = 1;

describe('locks on an exhausted user-supplied PostgreSQL pool', () => {
  let trial: PostgresFixture;
  const pools: pg.Pool[] = [];
  const loans: pg.PoolClient[] = [];
  beforeAll(async () => {
    trial = await PostgresFixture.open();
    await trial.server.query(`CREATE ROLE few LOGIN CONNECTION LIMIT 2 IN ROLE postgres`);
  });
  afterEach(async () => {
    for (const client of loans.splice(0)) client.release();
    await trial.stopAll();
    await Promise.all(pools.splice(0).map((pool) => pool.end()));
    await trial.server.wipe();
  });
  afterAll(() => trial.close());

  const pool = (options: pg.PoolConfig = {}): pg.Pool => {
    const made = new pg.Pool({ connectionString: trial.server.url, max: 2, ...options });
    pools.push(made);
    return made;
  };
  /** Checks out all connections. */
  const exhaust = async (mine: pg.Pool): Promise<void> => {
    while (mine.idleCount > 0 || mine.totalCount < mine.options.max) loans.push(await mine.connect());
  };
  /** The server notices closed connections with a delay. */
  const thereAre = (count: number): Promise<void> =>
    until(async () => (await trial.connections()) === count, `${count} connections`);

  it('open spare connections with the current credentials of the pool', async () => {
    // The tables must belong to neither role.
    await trial.connect();
    await trial.stopAll();
    await trial.server.query(
      'CREATE ROLE first LOGIN IN ROLE postgres; CREATE ROLE second LOGIN IN ROLE postgres',
    );
    const { port } = trial.server;
    const mine = pool({
      connectionString: undefined,
      host: '127.0.0.1',
      port,
      database: 'postgres',
      user: 'first',
    });
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    await granted(backend, trial.claim({ key: 'trial:before' }));

    await trial.server.query('ALTER ROLE first NOLOGIN');
    mine.options.user = 'second';
    for (const client of loans.splice(0)) client.release(true);
    await trial.server.terminate();
    await exhaust(mine);
    const claim = trial.claim({ key: 'trial:after' });
    await until(() => granted(backend, claim).then(Boolean, () => false), 'a grant on a spare connection');
  });

  it('are neither lost nor released late', async () => {
    const mine = pool({ max: 5 });
    const locks = new Locks(postgres(mine, { schema: 'public' }), {
      prefix: 'busy',
      ttl: '6s',
      callTimeout: '3s',
    });
    const troubles: LockEvent[] = [];
    locks.events$.subscribe((event) => {
      if (['lost', 'unavailable', 'release-failed'].includes(event.type)) troubles.push(event);
    });
    await locks.start();
    const work = async (): Promise<boolean> => {
      const client = await mine.connect();
      await client.query('BEGIN; SELECT pg_sleep(1.2); COMMIT');
      client.release();
      return true;
    };
    const calls = Array.from({ length: 40 }, (_, nth) => locks.using(`k${nth}`, { onLost: 'throw' }, work));
    const settled = await Promise.allSettled(calls);
    expect(settled.filter(({ status }) => status === 'rejected')).toEqual([]);
    expect(troubles).toEqual([]);
    await locks.stop();
  });

  it('open at most two spare connections and close them at shutdown', async () => {
    const mine = pool();
    const { backend, reports } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    await thereAre(mine.totalCount + LISTENING);
    const grants = await Promise.all(
      Array.from({ length: 20 }, (_, nth) => granted(backend, trial.claim({ key: `trial:${nth}` }))),
    );
    expect(await backend.renew(grants)).toEqual(grants.map(() => 'renewed'));
    // Idle ones may have been closed already.
    expect(await trial.connections()).toBeLessThanOrEqual(mine.totalCount + LISTENING + 2);
    expect(mine.waitingCount).toBe(0);
    await backend.stop();
    await thereAre(mine.totalCount);
    expect(reports).toEqual([]);
  });

  it('close all sockets at shutdown while the server is paused', async () => {
    // The process also has sockets from earlier test files.
    const sockets: Socket[] = [];
    const stream = (): Socket => {
      const socket = new Socket();
      sockets.push(socket);
      return socket;
    };
    const open = (): number => sockets.filter(({ connecting, pending }) => connecting || !pending).length;
    const mine = pool({ stream });
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    await granted(backend, trial.claim());
    expect(open()).toBe(mine.totalCount + LISTENING + 1);
    await trial.server.freeze();
    const claim = backend.claim(trial.claim({ key: 'late' })).catch(() => undefined);
    await backend.stop();
    await until(() => open() === mine.totalCount, 'the end of our sockets');
    await trial.server.thaw();
    await claim;
  });

  it('close idle spare connections', async () => {
    const mine = pool();
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    await granted(backend, trial.claim());
    await thereAre(mine.totalCount + LISTENING);
  });

  it('open no spare connection for a burst that fits the pool', async () => {
    const mine = pool({ max: 5 });
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    for (const client of loans.splice(0)) client.release();
    const keys = Array.from({ length: 5 }, (_, nth) => `trial:${nth}`);
    await Promise.all(keys.map((key) => granted(backend, trial.claim({ key }))));
    await thereAre(mine.totalCount + LISTENING);
  });

  it('run the connect listeners of the pool on spare connections', async () => {
    const mine = pool();
    mine.on('connect', (client) => void client.query(`SET application_name = 'shop'`));
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    await granted(backend, trial.claim());
    const [row] = await trial.server.query(
      `SELECT count(*)::integer AS n FROM pg_stat_activity WHERE application_name = 'shop'`,
    );
    expect(row?.['n']).toBe(3);
  });

  it('use the client class and hidden password of the pool', async () => {
    const passwords: unknown[] = [];
    class Client extends pg.Client {
      constructor(options?: pg.ClientConfig) {
        super(options);
        passwords.push(options?.password);
      }
    }
    const mine = pool({ password: 'secret', Client });
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    passwords.length = 0;
    await granted(backend, trial.claim());
    expect(passwords).toEqual(['secret']);
  });

  it('wait for the pool when the server refuses more connections', async () => {
    const mine = pool({ connectionString: trial.server.urlOf('few'), max: 1 });
    const { backend } = await trial.connect(postgres(mine, { schema: 'public' }));
    await exhaust(mine);
    const claim = granted(backend, trial.claim());
    await until(() => mine.waitingCount === 1, 'the wait for the pool');
    for (const client of loans.splice(0)) client.release();
    await claim;
    await busy(backend, trial.claim());
  });

  it('report the exhausted pool if it cannot be cloned', async () => {
    const mine = pool();
    const silent = new Proxy(mine, {
      get: (target, name) => (name === 'Client' ? undefined : valueOf(target, name)),
    });
    const locks = new Locks(postgres(silent, { schema: 'public' }), { prefix: 'busy' });
    const failures: string[] = [];
    locks.events$.subscribe((event) => {
      if (event.type === 'release-failed') failures.push(event.error.message);
    });
    await locks.start();
    await locks.using('held', () => exhaust(mine));
    await expect(locks.acquire('free')).rejects.toThrow('the pool had no free connection');
    expect(failures).toEqual([expect.stringContaining('the pool had no free connection')]);
    for (const client of loans.splice(0)) client.release();
    await locks.stop();
  });

  it.each([
    ['connections', 'full', 'LOGIN CONNECTION LIMIT 0'],
    ['password', 'barred', 'NOLOGIN'],
  ])('keep the refusal "%s" of a request that waited for the pool', async (refusal, user, attributes) => {
    await trial.connect();
    await trial.server.query(`CREATE ROLE ${user} ${attributes}`);
    const url = new URL(trial.server.url);
    url.username = user;
    const source = { pool: pool({ connectionString: url.href, max: 1 }) };
    const connections = await PostgresConnections.to(source, systemClock);
    const request = (): Promise<unknown> => connections.using(async () => 'connected').catch(refusalOf);
    expect(await Promise.all([request(), request()])).toEqual([refusal, refusal]);
    await connections.close();
  });
});

/** Binds methods to the pool, bypassing the proxy. */
function valueOf(target: pg.Pool, name: string | symbol): unknown {
  const value: unknown = Reflect.get(target, name);
  return typeof value === 'function' ? value.bind(target) : value;
}
