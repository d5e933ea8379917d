import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { migration, postgres } from '../../../lib/backends/postgres/index.js';
import type { Client } from '../../support/backends/backend-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, failureOf, granted, waitFor } from '../../support/backends/redis-fixture.js';
import { until } from '../../support/until.js';

const COLUMN = 'ALTER TABLE interlock_holder DROP COLUMN lingers';

describe('PostgreSQL tables from an older release', () => {
  let trial: PostgresFixture;
  let reader: pg.Client;
  beforeAll(async () => {
    trial = await PostgresFixture.open();
    await trial.server.query(`CREATE ROLE ann LOGIN; GRANT CREATE ON SCHEMA public TO ann`);
  });
  afterAll(() => trial.close());
  afterEach(async () => {
    await reader?.end();
    await trial.stopAll();
    await trial.server.wipe();
  });

  const hasColumn = async (): Promise<boolean> =>
    (
      await trial.server.query(
        `SELECT FROM pg_attribute WHERE attrelid = 'interlock_holder'::regclass AND attname = 'lingers'`,
      )
    ).length === 1;
  /** Opens a long transaction that reads a table. */
  const read = async (): Promise<void> => {
    reader = new pg.Client({ connectionString: trial.server.url });
    await reader.connect();
    await reader.query('BEGIN; SELECT FROM interlock_holder');
  };

  it('get missing columns at startup or from the migration', async () => {
    await trial.connect();
    await trial.server.query(COLUMN);
    await granted((await trial.connect()).backend, trial.claim({ mode: 'shared' }));
    expect(await hasColumn()).toBe(true);
    await trial.server.query(COLUMN);
    await trial.server.query(migration({ schema: 'public' }));
    expect(await hasColumn()).toBe(true);
  });

  it('are altered once no transaction uses them, without blocking locks meanwhile', async () => {
    const { backend: others } = await trial.connect();
    await trial.server.query(COLUMN);
    await read();
    // On a slow machine, the turns below outlast one attempt.
    const start = (retries = 5): Promise<unknown> =>
      trial.connect().catch((error: Error) => {
        if (retries === 0 || !error.message.includes('is locked by a long transaction')) throw error;
        return start(retries - 1);
      });
    const starting = start();
    let isStarted = false;
    void starting.then(() => (isStarted = true));
    // A plain ALTER would wait for the reader and block all later statements.
    for (let turn = 0; turn < 100; turn++) {
      const first = await granted(others, trial.claim());
      const second = waitFor(others, trial.claim({ queue: true }));
      await others.release(first);
      await others.release(await second);
    }
    expect([isStarted, await hasColumn()]).toEqual([false, false]);
    await reader.query('ROLLBACK');
    await starting;
    expect(await hasColumn()).toBe(true);
  });

  it('cause a retryable startup error while a long transaction uses them', async () => {
    await trial.connect();
    await trial.server.query(COLUMN);
    await read();
    const { message, certainty } = await failureOf(trial.connect());
    expect(message).toMatch(
      /cannot be used: its tables must be altered for this release, but "public"."interlock_holder" is locked by a long transaction/,
    );
    expect(certainty).toBe('unknown');
    await reader.query('ROLLBACK');
    await trial.connect();
  });

  it('are not altered if another role owns them, and the startup error has the SQL to run', async () => {
    await trial.connect();
    await trial.server.query(COLUMN);
    await trial.server.query('GRANT ALL ON ALL TABLES IN SCHEMA public TO ann');
    const { message } = await failureOf(
      trial.connect(postgres(trial.server.urlOf('ann'), { schema: 'public' })),
    );
    expect(message).toContain(
      'the table "public"."interlock_holder" is from an older release and lacks a column: have its owner, "postgres", run the migration, or this: ALTER TABLE "public"."interlock_holder" ADD COLUMN lingers boolean NOT NULL DEFAULT false',
    );
    await trial.server.query(message.slice(message.indexOf('ALTER TABLE'), -1));
    await trial.connect(postgres(trial.server.urlOf('ann'), { schema: 'public' }));
  });

  it('lose their foreign keys once no transaction uses them', async () => {
    await trial.connect();
    const keys = async (): Promise<number> =>
      (
        await trial.server.query(
          `SELECT FROM pg_constraint WHERE contype = 'f' AND conname LIKE 'interlock%'`,
        )
      ).length;
    await trial.server.query(`
      DROP TRIGGER interlock_orphans ON interlock_lock; DROP TRIGGER interlock_all_orphans ON interlock_lock;
      ALTER TABLE interlock_holder ADD FOREIGN KEY (key) REFERENCES interlock_lock ON DELETE CASCADE;
      ALTER TABLE interlock_waiter ADD FOREIGN KEY (key) REFERENCES interlock_lock ON DELETE CASCADE`);
    await read();
    await trial.connect();
    expect(await keys()).toBe(2);
    await reader.query('ROLLBACK');
    await trial.connect();
    expect(await keys()).toBe(0);
  });

  describe('without the guard trigger', () => {
    const hasTrigger = async (): Promise<boolean> =>
      (
        await trial.server.query(
          `SELECT FROM pg_trigger WHERE tgname = 'interlock_guards' AND tgenabled = 'O'`,
        )
      ).length === 1;
    const clients: pg.Client[] = [];
    const open = async (url = trial.server.url): Promise<pg.Client> => {
      const client = new pg.Client({ connectionString: url });
      clients.push(client);
      await client.connect();
      return client;
    };
    const write = async (): Promise<pg.Client> => {
      const writer = await open();
      await writer.query('BEGIN; LOCK interlock_lock IN ROW EXCLUSIVE MODE');
      return writer;
    };
    /** Returns the warnings of the migration. */
    const migrate = async (url?: string): Promise<string[]> => {
      const warnings: string[] = [];
      const client = await open(url);
      client.on('notice', ({ severity, message = '' }) => severity === 'WARNING' && warnings.push(message));
      await client.query(migration({ schema: 'public' }));
      return warnings;
    };
    const warningsOf = ({ reports }: Client): string[] => reports.map(({ message }) => message);
    beforeEach(async () => {
      await trial.server.query(migration({ schema: 'public' }));
      await trial.server.query('DROP TRIGGER interlock_guards ON interlock_lock');
    });
    afterEach(() => Promise.all(clients.splice(0).map((client) => client.end())));

    it('get it although overlapping requests never leave the table idle', async () => {
      let isMigrating = true;
      let writer = await write();
      const migrating = migrate().finally(() => (isMigrating = false));
      for (const isWaiting = (): boolean => isMigrating; isWaiting();) {
        // Only a queued CREATE TRIGGER keeps the next request from beginning before this one ends.
        const next = write();
        await Promise.race([next, sleep(200)]);
        await writer.query('SELECT pg_sleep(0.05); COMMIT');
        writer = await next;
      }
      expect([await migrating, await hasTrigger()]).toEqual([[], true]);
    });

    it('get it although a long reader blocks another change', async () => {
      await trial.server.query(
        'DROP TRIGGER interlock_orphans ON interlock_lock; DROP TRIGGER interlock_all_orphans ON interlock_lock',
      );
      await read();
      expect(await migrate()).toEqual([expect.stringContaining('skipped the trigger interlock_orphans')]);
      expect(await hasTrigger()).toBe(true);
    });

    it('are reported by the migration and at startup while a long transaction writes to them', async () => {
      await write();
      expect(await migrate()).toEqual([
        expect.stringMatching(
          /skipped the trigger interlock_guards .* cost a holder its lock.* run the migration again/,
        ),
      ]);
      expect(
        warningsOf(await trial.connect(postgres(trial.server.url, { schema: 'public', create: false }))),
      ).toEqual([
        expect.stringMatching(
          /lack the trigger interlock_guards, .* `npx nestjs-interlock sql postgres --schema public`\.$/,
        ),
      ]);
    });

    it('get it in the background once that transaction has ended', async () => {
      const writer = await write();
      expect(warningsOf(await trial.connect())).toEqual([
        expect.stringContaining('tries again in the background'),
      ]);
      await writer.query('COMMIT');
      await until(hasTrigger, 'the trigger exists');
    });

    it('are reported with their owner to a role that may not alter them', async () => {
      await trial.server.query('GRANT ALL ON ALL TABLES IN SCHEMA public TO ann');
      expect(
        warningsOf(await trial.connect(postgres(trial.server.urlOf('ann'), { schema: 'public' }))),
      ).toEqual([
        expect.stringMatching(/lack the trigger interlock_guards, .* as their owner, "postgres"\.$/),
      ]);
    });

    it('get a disabled one enabled', async () => {
      await migrate();
      await trial.server.query('ALTER TABLE interlock_lock DISABLE TRIGGER interlock_guards');
      expect(warningsOf(await trial.connect())).toEqual([]);
      expect(await hasTrigger()).toBe(true);
    });
  });

  it('delete holders and waiters when lock rows are deleted or truncated', async () => {
    const { backend } = await trial.connect();
    for (const harm of ['DELETE FROM interlock_lock', 'TRUNCATE interlock_lock']) {
      await granted(backend, trial.claim({ mode: 'shared' }));
      await busy(backend, trial.claim({ queue: true }));
      await trial.server.query(harm);
      expect(
        await trial.server.query(
          'SELECT owner FROM interlock_holder UNION SELECT owner FROM interlock_waiter',
        ),
      ).toEqual([]);
    }
  });
});
