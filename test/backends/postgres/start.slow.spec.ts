import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import pg from 'pg';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { migration, postgres } from '../../../lib/backends/postgres/index.js';
import { postgresNames } from '../../../lib/backends/postgres/postgres-names.js';
import { Locks } from '../../../lib/core/locks.js';
import { LockConfigurationError } from '../../../lib/common/errors/errors.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, failureOf, granted, until } from '../../support/backends/redis-fixture.js';
import { freePort } from '../../support/network/ports.js';

describe('startup on PostgreSQL', () => {
  let trial: PostgresFixture;
  const pools: pg.Pool[] = [];
  beforeAll(async () => {
    trial = await PostgresFixture.open('max_connections=40');
    await trial.server.query(`CREATE ROLE ann LOGIN PASSWORD 'right'`);
    await trial.server.query('CREATE SCHEMA closed');
  });
  afterEach(async () => {
    await trial.stopAll();
    await Promise.all(pools.splice(0).map((pool) => pool.end()));
  });
  afterAll(() => trial.close());

  const refusal = async (backend: LockBackend): Promise<string> => {
    const { message, certainty } = await failureOf(trial.connect(backend));
    // These failures are retryable.
    expect(certainty).toBe(/cannot be reached|connection limit/.test(message) ? 'unknown' : 'denied');
    return message;
  };
  const pool = (options: pg.PoolConfig = {}): pg.Pool => {
    const made = new pg.Pool({ connectionString: trial.server.url, ...options });
    pools.push(made);
    return made;
  };

  it('reports an unreachable server', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    expect(await refusal(postgres(`postgres://${address}/none`, { schema: 'public' }))).toBe(
      `PostgreSQL at ${address} cannot be reached (connect ECONNREFUSED ${address}): start it, or correct the address given to postgres().`,
    );
  });

  it('reports a failed login without revealing the password', async () => {
    const backend = postgres(trial.server.urlOf('nobody:wr0ng'), { schema: 'public' });
    const failure: unknown = await trial.connect(backend).catch((error: unknown) => error);
    expect(String(failure)).toContain('cannot be used: the user name or the password is wrong (');
    expect(inspect(failure, { depth: 9 })).not.toContain('wr0ng');
  });

  it('reports a missing database', async () => {
    const backend = postgres(trial.server.urlOf('postgres', 'none'), { schema: 'public' });
    expect(await refusal(backend)).toContain('cannot be used: there is no such database (');
  });

  it('reports a missing schema that it may not create', async () => {
    expect(await refusal(postgres(trial.server.urlOf('ann'), { schema: 'none' }))).toMatch(
      /there is no such schema: create it, or select another with `schema` \(.*has CREATE on the database/,
    );
    expect(await refusal(postgres(trial.server.url, { schema: 'none', create: false }))).toContain(
      'run the migration',
    );
    expect(await trial.server.query(`SELECT FROM pg_namespace WHERE nspname = 'none'`)).toEqual([]);
  });

  it('creates a missing schema for concurrent processes, also with different table prefixes', async () => {
    const backends = ['a', 'a', 'b', 'b'].map((name) =>
      postgres(trial.server.url, { schema: 'New-1', name, max: 1 }),
    );
    const [first, second] = await Promise.all(backends.map((backend) => trial.connect(backend)));
    await granted(first!.backend, trial.claim());
    await busy(second!.backend, trial.claim());
  });

  it('uses the schema that another session is just creating', async () => {
    const other = pool({ max: 1 });
    await other.query('BEGIN; CREATE SCHEMA raced');
    const starting = trial.connect(postgres(trial.server.url, { schema: 'raced' }));
    const blocked = `SELECT FROM pg_stat_activity WHERE wait_event = 'transactionid'`;
    await until(async () => (await trial.server.query(blocked)).length > 0, 'the conflict');
    await other.query('COMMIT');
    await granted((await starting).backend, trial.claim());
  });

  it('has a migration that creates its schema', async () => {
    await trial.server.query(migration({ schema: 'by_hand' }));
    await trial.connect(postgres(trial.server.url, { schema: 'by_hand', create: false }));
  });

  it('tells missing functions from missing tables', async () => {
    const { backend } = await trial.connect(postgres(trial.server.url, { schema: 'public', name: 'dumped' }));
    await trial.server.query('DROP FUNCTION dumped_sweep_v8, dumped_renew_v8');
    const grant = await granted(backend, trial.claim());
    await expect(backend.renew([grant])).rejects.toThrow('the lock routines are missing');
    expect(
      await refusal(postgres(trial.server.url, { schema: 'public', name: 'dumped', create: false })),
    ).toContain(
      'the lock routines are missing in the schema "public", as after an upgrade of this library: run the migration',
    );
  });

  it.each([
    [false, 'as after an upgrade of this library: run the migration, or start once with `create: true`'],
    [
      true,
      'have the owner of the tables run the output of `npx nestjs-interlock sql postgres --schema old_true`',
    ],
  ])(
    'refuses outdated routines that it may not replace with create: %s, until the migration',
    async (create, remedy) => {
      const schema = `old_${create}`;
      await trial.server.query(migration({ schema }).replaceAll('_v8', '_v7'));
      await trial.server.query(`GRANT USAGE ON SCHEMA ${schema} TO ann;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${schema} TO ann`);
      const backend = (): LockBackend => postgres(trial.server.urlOf('ann'), { schema, create });

      const message = await refusal(backend());
      expect(message).toContain(`the lock routines are missing in the schema "${schema}"`);
      expect(message).toContain(remedy);
      await trial.server.query(migration({ schema }));
      await granted((await trial.connect(backend())).backend, trial.claim());
    },
  );

  it('reports missing privileges to create or use the tables', async () => {
    const ann = trial.server.urlOf('ann');
    expect(await refusal(postgres(ann, { schema: 'closed' }))).toContain(
      'the user lacks a required privilege (',
    );
    await trial.connect(postgres(trial.server.url, { schema: 'public', name: 'others' }));
    expect(await refusal(postgres(ann, { schema: 'public', name: 'others' }))).toContain(
      'the user is not allowed to read and write "public"."others_floor", "public"."others_gone", "public"."others_holder", "public"."others_line", "public"."others_lock", "public"."others_waiter": GRANT',
    );
  });

  it('reports a missing EXECUTE privilege', async () => {
    await trial.connect(postgres(trial.server.url, { schema: 'public', name: 'barred' }));
    await trial.server.query(`
      GRANT SELECT, INSERT, UPDATE, DELETE ON barred_floor, barred_gone, barred_holder, barred_line, barred_lock, barred_waiter TO ann;
      REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM public`);
    expect(
      await refusal(postgres(trial.server.urlOf('ann'), { schema: 'public', name: 'barred' })),
    ).toContain('the user is not allowed to execute the functions "public"."barred_*": GRANT EXECUTE');
  });

  it('reports missing tables with create: false, and succeeds after the migration', async () => {
    const backend = (): LockBackend =>
      postgres(trial.server.url, { schema: 'public', name: 'migrated', create: false });
    expect(await refusal(backend())).toContain('run the migration');
    await trial.server.query(migration({ schema: 'public', name: 'migrated' }));
    await granted((await trial.connect(backend())).backend, trial.claim());
    // Again, on tables that are in use.
    await trial.server.query(migration({ schema: 'public', name: 'migrated' }));
    await busy((await trial.connect(backend())).backend, trial.claim());
  });

  it('reports a read-only server', async () => {
    await trial.connect();
    const readOnly = { options: '-c default_transaction_read_only=on' };
    const start = await failureOf(trial.connect(postgres(pool(readOnly), { schema: 'public' })));
    // Retryable, since a failover may be in progress.
    expect(start).toMatchObject({
      certainty: 'unknown',
      message: expect.stringContaining(
        'its transactions are read-only: set default_transaction_read_only to off',
      ),
    });

    const turning = pool({ idleTimeoutMillis: 1 });
    const { backend } = await trial.connect(postgres(turning, { schema: 'public' }));
    Object.assign(turning.options, readOnly);
    await until(() => turning.totalCount === 0, 'new connections');
    const { message, certainty } = await failureOf(backend.claim(trial.claim()));
    expect(certainty).toBe('denied');
    expect(message).toContain('it is read-only, possibly a replica: connect to the primary (');
  });

  it('is retried until a read-only server becomes writable', async () => {
    const takesWrites = async (does: boolean): Promise<void> => {
      await trial.server.query(`ALTER SYSTEM SET default_transaction_read_only = ${does ? 'off' : 'on'}`);
      await trial.server.query('SELECT pg_reload_conf()');
    };
    const locks = new Locks(postgres(trial.server.url, { schema: 'public' }), {
      prefix: 'interlock',
      startTimeout: '2m',
    });
    const seen: string[] = [];
    locks.events$.subscribe(({ type }) => seen.push(type));
    await takesWrites(false);
    const starting = locks.start();
    await until(() => seen.includes('backend-error'), 'the first try');
    await takesWrites(true);
    await starting;
    await locks.stop();
  });

  it('keeps the LISTEN connection despite idle_session_timeout', async () => {
    await trial.server.query(`ALTER SYSTEM SET idle_session_timeout = '1s'`);
    await trial.server.query('SELECT pg_reload_conf()');
    try {
      const { reports } = await trial.connect();
      await sleep(2_500);
      expect(reports).toEqual([]);
    } finally {
      await trial.server.query('ALTER SYSTEM RESET idle_session_timeout');
      await trial.server.query('SELECT pg_reload_conf()');
    }
  });

  it('rejects another default isolation level', async () => {
    const strict = pool({ options: '-c default_transaction_isolation=serializable' });
    expect(await refusal(postgres(strict, { schema: 'public' }))).toContain(
      'its default_transaction_isolation is serializable',
    );
  });

  it('reports the connection limit', async () => {
    const many = pool({ max: 45 });
    const taken = await Promise.allSettled(Array.from({ length: 45 }, () => many.connect()));
    try {
      expect(await refusal(postgres(trial.server.url, { schema: 'public' }))).toContain(
        'it has reached its connection limit: raise the limit, or reduce the pool sizes (',
      );
    } finally {
      for (const one of taken) if (one.status === 'fulfilled') one.value.release();
    }
  });

  it('succeeds with fewer connections near the limit', async () => {
    await until(async () => (await trial.connections()) === 0, 'the end of all connections');
    const others = pool({ max: 37 });
    const taken = await Promise.all(Array.from({ length: 37 }, () => others.connect()));
    try {
      const { backend, reports } = await trial.connect();
      await backend.release(await granted(backend, trial.claim()));
      expect(reports).toEqual([]);
    } finally {
      for (const one of taken) one.release();
    }
  });

  it('needs three connections, and two when the locks were idle for ten seconds', async () => {
    await until(async () => (await trial.connections()) === 0, 'the end of all connections');
    const { backend } = await trial.connect();
    expect(await trial.connections()).toBeLessThanOrEqual(3);
    // The pool grows only while requests wait.
    const link = backend.link?.() as SqlLink;
    const step = { what: 'sleep', text: 'SELECT pg_sleep(0.3)::text', values: [] };
    await Promise.all(Array.from({ length: 4 }, () => link.ask(step)));
    expect(await trial.connections()).toBeGreaterThan(3);
    await until(async () => (await trial.connections()) === 2, 'the end of idle connections', 40_000, 100);
  }, 60_000);

  it('leaves no connection open when it fails', async () => {
    await Promise.all(pools.splice(0).map((one) => one.end()));
    await refusal(postgres(trial.server.urlOf('ann'), { schema: 'none' }));
    await until(async () => (await trial.connections()) === 0, 'the end of all connections');
  });

  it('creates the tables once when twelve processes start concurrently', async () => {
    const backends = Array.from({ length: 12 }, () =>
      postgres(trial.server.url, { schema: 'public', name: 'herd', max: 2 }),
    );
    const clients = await Promise.all(backends.map((backend) => trial.connect(backend)));
    const [first, ...others] = clients;
    await granted(first!.backend, trial.claim());
    for (const { backend } of others) await busy(backend, trial.claim());
    const transactions = await trial.server.query(
      `SELECT xmin::text FROM pg_class WHERE relname = 'herd_gone'
        UNION SELECT xmin::text FROM pg_proc WHERE proname LIKE 'herd%'`,
    );
    expect(transactions).toHaveLength(1);
  });

  it('succeeds while other processes run the migration', async () => {
    const replicas = pool({ max: 8 });
    await Promise.all([
      ...Array.from({ length: 8 }, () => replicas.query(migration({ schema: 'public', name: 'boot' }))),
      ...Array.from({ length: 4 }, () =>
        trial.connect(postgres(trial.server.url, { schema: 'public', name: 'boot', max: 2 })),
      ),
    ]);
  });

  it.each([
    {
      what: 'than the limits of the user allow',
      takesMs: 1_500,
      options: { name: 'slow', lock_timeout: 200, statement_timeout: 1_000 },
    },
    { what: 'than a server may take to answer', takesMs: 5_500, options: { name: 'slower' } },
  ])('waits for a concurrent migration that takes longer $what', async ({ takesMs, options }) => {
    const other = await pool().connect();
    await other.query(`BEGIN; ${migration({ schema: 'public', name: options.name })}`);
    const made = sleep(takesMs).then(() => other.query('COMMIT'));
    try {
      await granted(
        (await trial.connect(postgres(trial.server.url, { schema: 'public', ...options }))).backend,
        trial.claim(),
      );
    } finally {
      await made;
      other.release();
    }
  });

  it.each([
    { what: 'a URL', key: 'trial:cold', options: {} },
    { what: 'options without a limit', key: 'trial:colder', options: { lock_timeout: 0 } },
  ])('skips the warm-up with $what while a table is locked', async ({ key, options }) => {
    await trial.connect();
    const other = await pool().connect();
    await other.query('BEGIN; LOCK TABLE interlock_waiter IN EXCLUSIVE MODE');
    try {
      const { backend } = await trial.connect(postgres(trial.server.url, { schema: 'public', ...options }));
      await granted(backend, trial.claim({ key }));
    } finally {
      await other.query('ROLLBACK');
      other.release();
    }
  });

  it.each([
    { what: 'fails', name: 'sick', body: "RAISE 'no'" },
    { what: 'takes for ever', name: 'lame', body: 'PERFORM pg_sleep(60)' },
  ])('skips the warm-up when one of its calls $what', async ({ name, body }) => {
    const backend = (): LockBackend => postgres(trial.server.url, { schema: 'public', name });
    await trial.connect(backend());
    // Fails if the signature has changed, where the replacement would be an overload that nothing calls.
    await trial.server.query(`DROP FUNCTION ${postgresNames('public', name).stay}(text[], text[], integer)`);
    await trial.server.query(
      `CREATE FUNCTION ${postgresNames('public', name).stay}(p_keys text[], p_owners text[], p_longer_ms integer) RETURNS text LANGUAGE plpgsql
         AS $$ BEGIN ${body}; END $$`,
    );
    await granted((await trial.connect(backend())).backend, trial.claim());
    await trial.server.terminate('BEGIN; %');
  });

  it('recreates dropped tables whose functions remain', async () => {
    const backend = (create = true): LockBackend =>
      postgres(trial.server.url, { schema: 'public', name: 'dropped', create });
    await trial.connect(backend());
    await trial.stopAll();
    await trial.server.query(
      'DROP TABLE dropped_lock, dropped_holder, dropped_waiter, dropped_gone, dropped_floor',
    );
    expect(await refusal(backend(false))).toContain('run the migration');
    await granted((await trial.connect(backend())).backend, trial.claim());
  });

  it('warns of dropped tables if only the trigger functions remain, as after MikroORM', async () => {
    const backend = (): LockBackend => postgres(trial.server.url, { schema: 'public', name: 'updated' });
    await trial.connect(backend());
    await trial.server.query('DROP TABLE updated_lock CASCADE; DROP FUNCTION updated_sweep_v8');
    expect((await trial.connect(backend())).reports).toMatchObject([{ code: 'SQL_SCHEMA_RECREATED' }]);
  });

  it('completes the warm-up if a table is locked only briefly', async () => {
    await trial.connect();
    await trial.stopAll();
    const other = await pool().connect();
    await other.query('BEGIN; LOCK TABLE interlock_gone IN SHARE MODE');
    const moment = sleep(400).then(() => other.query('ROLLBACK'));
    try {
      await trial.connect(postgres(trial.server.url, { schema: 'public', max: 1 }));
      const rows = await trial.server.query(
        `SELECT query FROM pg_stat_activity WHERE application_name = 'nestjs-interlock' AND query LIKE 'BEGIN; %'`,
      );
      expect(rows).toHaveLength(1);
    } finally {
      await moment;
      other.release();
    }
  });

  it('names the driver to install when it gets a client of postgres.js, which is a function', () => {
    expect(() => postgres(String.raw as never, { schema: 'public' })).toThrow(
      'Install pg, and pass a URL, options or a pool of pg.',
    );
  });

  it('rejects invalid settings before connecting', () => {
    expect(() => postgres({ schema: 'a"; DROP' })).toThrow(LockConfigurationError);
    expect(() => postgres(new pg.Client() as never, { schema: 'public' })).toThrow(
      'postgres() received a single Client, but locks need a pool',
    );
    expect(() => postgres({ schema: 'public', name: 'Locks' })).toThrow(
      'name is "Locks"; use 1 to 40 lowercase letters',
    );
    expect(() => postgres({ schema: 'public', create: 'yes' as never })).toThrow('create is "yes"');
    expect(() => postgres({ schema: 'public', lockDelay: -1 })).toThrow('lockDelay is -1');
    expect(() => migration({ schema: '' })).toThrow('schema is ""');
  });
});
