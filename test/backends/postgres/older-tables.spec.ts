import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { migration, postgres } from '../../../lib/backends/postgres/index.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, failureOf, granted, waitFor } from '../../support/backends/redis-fixture.js';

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
    await trial.server.query(migration());
    expect(await hasColumn()).toBe(true);
  });

  it('are altered once no transaction uses them, without blocking locks meanwhile', async () => {
    const { backend: others } = await trial.connect();
    await trial.server.query(COLUMN);
    await read();
    const starting = trial.connect();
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
    const { message } = await failureOf(trial.connect(postgres(trial.server.urlOf('ann'))));
    expect(message).toContain(
      'the table "public"."interlock_holder" is from an older release and lacks a column: have its owner, "postgres", run the migration, or this: ALTER TABLE "public"."interlock_holder" ADD COLUMN lingers boolean NOT NULL DEFAULT false',
    );
    await trial.server.query(message.slice(message.indexOf('ALTER TABLE'), -1));
    await trial.connect(postgres(trial.server.urlOf('ann')));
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
