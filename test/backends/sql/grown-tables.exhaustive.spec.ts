import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { mysqlNames, procedureName } from '../../../lib/backends/mysql/mysql-names.js';
import { postgresNames } from '../../../lib/backends/postgres/postgres-names.js';
import { SqlJobLogStore } from '../../../lib/jobs/records/stores/sql/sql-job-log-store.js';
import { SqlScheduleStore } from '../../../lib/jobs/stored/stores/sql/sql-schedule-store.js';
import { DocumentTable } from '../../../lib/latches/stores/sql/document-table.js';
import { SignalSqlExecutor } from '../../../lib/signals/stores/sql/signal-sql-executor.js';
import { SqlPublisher } from '../../../lib/signals/stores/sql/sql-publisher.js';
import { SqlSubscriber } from '../../../lib/signals/stores/sql/sql-subscriber.js';
import type { Claim, LockBackend } from '../../../lib/spi/lock-backend.js';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import type { BackendFixture } from '../../support/backends/backend-fixture.js';
import { busy, granted } from '../../support/backends/redis-fixture.js';
import { SQL_DATABASES } from '../../support/backends/sql-databases.js';
import { contendedBatch } from '../../support/backends/batches.js';

const ROWS = 10_000;
/** PostgreSQL caches a generic plan from a statement's sixth execution on. */
const EMPTY_ROUNDS = 8;

/** Runs one operation under its name. */
type Step = <T>(name: string, operation: () => Promise<T>) => Promise<T>;
type Workload = (step: Step) => Promise<void>;

const DIGITS = `(${Array.from({ length: 10 }, (_, digit) => `SELECT ${digit} AS d`).join(' UNION ALL ')})`;
const NUMBERS = `(SELECT a.d + 10 * b.d + 100 * c.d + 1000 * e.d AS n FROM ${DIGITS} AS a, ${DIGITS} AS b, ${DIGITS} AS c, ${DIGITS} AS e) AS numbers`;
const FAR_MS = 4e12;
/** Half of the rows sort before those of the workload, and half after. */
const named = (start: string): string =>
  `CONCAT('${start}', CASE WHEN n % 2 = 0 THEN 'a' ELSE 'z' END, n, REPEAT('-', 60))`;

const DIALECTS = {
  postgres: {
    key: 'key',
    now: 'now()',
    later: `now() + interval '1 hour'`,
    extra: { holder: { channel: `''` }, waiter: { channel: `''`, ttl: '1' } },
    freezeStatistics: (table: string) => [
      `ALTER TABLE ${table} SET (autovacuum_enabled = off)`,
      `VACUUM ANALYZE ${table}`,
    ],
    /** Index pages count too, because a scan that skips entries returns no rows. */
    reads: `SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0) + coalesce(idx_blks_hit + idx_blks_read, 0))::text
      FROM pg_stat_user_tables JOIN pg_statio_user_tables USING (relid)`,
    flush: 'SELECT pg_stat_force_next_flush()::text',
    /** A whole index has about this many pages, or more. */
    fewReads: 70,
  },
  mysql: {
    key: '`key`',
    now: '0',
    later: String(FAR_MS * 1_000),
    extra: { holder: {}, waiter: {} },
    freezeStatistics: (table: string) => [
      `ALTER TABLE ${table} STATS_AUTO_RECALC = 0`,
      `ANALYZE TABLE ${table}`,
    ],
    reads: `SELECT CAST(SUM(variable_value) AS CHAR) FROM /*M! information_schema */ /*!80000 performance_schema */ .session_status
      WHERE LOWER(variable_name) LIKE 'handler_read%' OR LOWER(variable_name) = 'handler_icp_attempts'`,
    flush: undefined,
    fewReads: ROWS / 4,
  },
};

/** The columns of the rows that fill each table. */
function fillers({ key, now, later, extra }: (typeof DIALECTS)[keyof typeof DIALECTS]) {
  const entry = { [key]: named('trial:'), owner: named('') };
  const terms = { mode: `'s'`, take: '1', permits: '0' };
  const ear = named('trial:');
  return {
    lock: { ...entry, fence: String(FAR_MS * 1_000), lease_until: later, closed_until: later },
    holder: { ...entry, ...terms, fence: '1', lease_until: later, closed_until: later, ...extra.holder },
    waiter: { ...entry, ...terms, seen_at: now, ...extra.waiter },
    gone: { ...entry, until: later },
    cell_v1: { name: named('trial:'), version: `'v'`, state: `'{}'`, expires: String(FAR_MS) },
    jobs: {
      prefix: `'trial'`,
      name: named(''),
      nth: '0',
      base: `''`,
      tail: `''`,
      changed_at: 'CURRENT_TIMESTAMP',
    },
    schedule_v1: {
      name: named('trial:'),
      prefix: `'trial'`,
      handler: `'trial:mail'`,
      state: `'waiting'`,
      version: `'v'`,
      content: `'{}'`,
      due: `${FAR_MS} + n`,
    },
    signal_ear_v1: { ear, address: `'|'`, expires: String(FAR_MS) },
    signal_wait_v1: { name: named('trial:'), ear },
    signal_mail_v1: {
      box: `CASE n % 3 WHEN 0 THEN 'trial:kept' WHEN 1 THEN 'trial:one' ELSE ${ear} END`,
      id: named(''),
      content: `''`,
      sent: '0',
      expires: String(FAR_MS),
    },
  };
}

function locks(backend: LockBackend, link: SqlLink, trial: BackendFixture): Workload {
  const sweep = {
    postgres: `SELECT ${postgresNames('public').sweep}('', 5)`,
    mysql: `CALL ${procedureName(mysqlNames(), 'sweep')}('', 5)`,
  }[link.kind];
  let round = 0;
  return async (step) => {
    const key = `trial:m${++round}`;
    const claim = (terms: Partial<Claim> = {}): Claim => trial.claim({ key, ...terms });
    const first = await step('claim a new key', () => granted(backend, claim()));
    await step('renew', () => backend.renew([first]));
    await step('reserve', async () => backend.reserve?.(first, 10));
    const [waiting, leaving] = [claim({ queue: true }), claim({ queue: true })];
    const place = await step('join the queue', () => busy(backend, waiting));
    await busy(backend, leaving);
    await step('retry', () => place.retry());
    await step('heartbeat', async () => backend.heartbeatWaiters?.([waiting]));
    await step('inspect', () => backend.inspect(key));
    await step('inspect several', async () => backend.inspectAll?.([key]));
    await step('list', () => backend.list(key)[Symbol.asyncIterator]().next());
    await step('list keys', async () => backend.keys?.(key)[Symbol.asyncIterator]().next());
    await step('abandon', () => backend.abandon(leaving));
    await step('release to a waiter', () => backend.release(first));
    await step('claim as the first waiter', () => place.retry());
    await step('evict', () => backend.evict(key));
    const shared = await step('claim shared', () => granted(backend, claim({ mode: 'shared' })));
    await step('renew shared', () => backend.renew([shared]));
    await step('release shared', () => backend.release(shared));
    const passed = await granted(backend, claim({ key: 'trial:mine' }));
    const [, own] = await step('hand off locally', () =>
      Promise.all([backend.release(passed, 0, true), granted(backend, claim({ key: 'trial:mine' }))]),
    );
    await step('release with a minimum hold', () => backend.release(own, 1));
    await backend.evict('trial:mine');
    await step('batch', async () =>
      backend.tryBatch?.([{ type: 'claim', claim: claim({ key: `${key}b` }) }]),
    );
    await backend.evict(`${key}b`);
    await step('contended batch', () => contendedBatch(backend, [claim({ key: `${key}c` })]));
    await backend.evict(`${key}c`);
    await step('sweep', () => link.ask({ what: '', text: sweep, values: [] }));
  };
}

async function latches(link: SqlLink): Promise<Workload> {
  const table = await DocumentTable.open(link);
  const row = { name: 'trial:mine', state: {}, untilMs: FAR_MS };
  return async (step) => {
    await step('create a latch', () => table.write('', { ...row, expectedVersion: undefined, version: '1' }));
    await step('read a latch', () => table.read('', row.name));
    await step('change a latch', () => table.write('', { ...row, expectedVersion: '1', version: '2' }));
    await step('delete a latch', () =>
      table.write('', { ...row, expectedVersion: '2', version: '3', state: undefined }),
    );
  };
}

function jobs(link: SqlLink): Workload {
  const [logs, schedules] = [new SqlJobLogStore(link, 'trial'), new SqlScheduleStore(link, 'trial')];
  const position = { log: 'mine', generation: 0, length: 0 };
  const row = { name: 'mine', version: '1', handler: 'mail', state: 'waiting', dueMs: 1, text: '{}' };
  const { name } = row;
  const page = { prefix: '', states: ['waiting', 'paused'], after: 'm', limit: 2 };
  return async (step) => {
    await step('record a run', () => logs.exchange({ log: 'mine', entry: 'x', position }, []));
    await step('read a log', () => logs.exchange(undefined, [position]));
    await step('create a stored job', () => schedules.write([{ name, expected: undefined, row }]));
    await step('read a stored job', () => schedules.read([name]));
    await step('find due jobs', () => schedules.due('mail', 2, 0));
    await step('find overdue jobs', () => schedules.overdue([], 1, 2));
    await step('list stored jobs', () => schedules.list({ ...page, handler: undefined }));
    await step('list those of a handler', () => schedules.list({ ...page, handler: 'mail' }));
    await step('change a stored job', () =>
      schedules.write([{ name, expected: '1', row: { ...row, version: '2' } }]),
    );
    await step('delete a stored job', () => schedules.write([{ name, expected: '2', row: undefined }]));
  };
}

async function signals(link: SqlLink, { clock }: BackendFixture): Promise<Workload> {
  const db = await SignalSqlExecutor.open(link);
  const to = { channel: '', mark: 'trial:sender' };
  const [subscriber, publisher] = [
    new SqlSubscriber(db, 'trial', to, clock),
    new SqlPublisher(db, 'trial', to, { clock, callTimeoutMs: 60_000 }),
  ];
  let round = 0;
  return async (step) => {
    const id = `m${++round}`;
    const signal = {
      id,
      names: ['mine'],
      envelope: '{}',
      isUnicast: true,
      retainMs: 60_000,
      ackTimeoutMs: 60_000,
    };
    await step('register a subscriber', () => subscriber.renew('mine', 60_000));
    await step('subscribe', () => subscriber.subscribe(['mine', 'more']));
    expect(await step('publish', () => publisher.publish(signal))).toEqual(['mine']);
    await step('read the inbox', () => subscriber.inbox());
    await step('read a retained signal', () => subscriber.retained([{ name: 'mine', maxRetained: 1 }]));
    await step('read those of a pattern', () => subscriber.retained([{ name: 'mine.*', maxRetained: 1 }]));
    await step('claim a signal', () => publisher.claims.take(id, 'mine'));
    await step('acknowledge', () => subscriber.acknowledge('mine', [{ id, to, text: 'x' }]));
    await step('collect acknowledgements', () => publisher.collect());
    await step('unsubscribe', () => subscriber.unsubscribe(['more']));
    await step('remove a subscriber', () => subscriber.leave());
  };
}

describe.each(SQL_DATABASES)('statements that $name first ran on empty tables', (database) => {
  const dialect = DIALECTS[database.kind];
  let trial: Awaited<ReturnType<typeof database.open>>;
  beforeAll(async () => {
    trial = await database.open();
  });
  afterAll(() => trial.close());

  it.each(['its own', 'a supplied'])('read few rows once the tables have grown, on %s pool', async (pool) => {
    const { url } = trial.server;
    const supplied = pool === 'its own' ? undefined : database.onUserPool(url, 1);
    // Puts the first background sweep after the end of the test.
    const random = jest.spyOn(Math, 'random').mockReturnValue(0);
    const { backend } = await trial.connect(supplied?.backend ?? database.backend(url, 1));
    random.mockRestore();
    const link = backend.link?.() as SqlLink;
    const ask = async (text: string): Promise<number> =>
      Number((await link.ask({ what: '', text, values: [] }))[0]);
    const reads = async (): Promise<number> => {
      if (dialect.flush) await ask(dialect.flush);
      return ask(dialect.reads);
    };
    const tables = Object.entries(fillers(dialect));
    try {
      const workloads = [
        locks(backend, link, trial),
        await latches(link),
        jobs(link),
        await signals(link, trial),
      ];
      const run = async (step: Step): Promise<void> => {
        for (const workload of workloads) await workload(step);
      };
      await run((_, operation) => operation());
      for (const [table] of tables.toReversed()) await trial.server.query(`DELETE FROM interlock_${table}`);
      for (const [table] of tables)
        for (const sql of dialect.freezeStatistics(`interlock_${table}`)) await trial.server.query(sql);
      for (let round = 0; round < EMPTY_ROUNDS; round++) await run((_, operation) => operation());
      for (const [table, row] of tables)
        await trial.server.query(
          `INSERT INTO interlock_${table} (${Object.keys(row).join()}) SELECT ${Object.values(row).join()} FROM ${NUMBERS}`,
        );

      const counts: [string, number][] = [];
      await run(async (name, operation) => {
        const before = await reads();
        const result = await operation();
        counts.push([name, (await reads()) - before]);
        return result;
      });
      expect(counts.filter(([, count]) => !(count > 0 && count < dialect.fewReads))).toEqual([]);
    } finally {
      await trial.stopAll();
      await supplied?.end();
      for (const [table] of tables.toReversed()) await trial.server.query(`DELETE FROM interlock_${table}`);
    }
  });
});
