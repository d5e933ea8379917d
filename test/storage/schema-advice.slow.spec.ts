/** The advice to create a table must follow only failures that a missing table can cause. */
import { describe, expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { SqlJobLogStore } from '../../lib/jobs/records/stores/sql/sql-job-log-store.js';
import type { SqlLink } from '../../lib/spi/server-link.js';
import { provideTable } from '../../lib/storage/sql/schema/feature-table.js';
import { JOBS } from '../../lib/storage/sql/schema/job-table.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { SQL_DATABASES } from '../support/backends/sql-databases.js';
import { FaultProxy } from '../support/network/fault-proxy.js';
import { MysqlProxyConnection, PostgresProxyConnection } from '../support/network/sql-protocol.js';
import { until } from '../support/until.js';

recordLog();

describe.each(SQL_DATABASES)('on $name', (database) => {
  it('a missing table gets the advice, and a refused connection does not', async () => {
    const { server } = await database.open();
    await using _server = { [Symbol.asyncDispose]: () => server.stop() };
    const protocol = database.kind === 'mysql' ? MysqlProxyConnection : PostgresProxyConnection;
    await using wire = await FaultProxy.to(server.port, Math.random, protocol);
    const url = server.url.replace(`:${server.port}/`, `:${wire.port}/`);
    const open = async (create: boolean) => {
      const backend = database.backend(url, 10, { create, name: 'advice' });
      const locks = new LockService(backend, { prefix: 'interlock' });
      await locks.start();
      return { link: backend.link?.() as SqlLink, [Symbol.asyncDispose]: () => locks.stop() };
    };
    const failureOf = (call: Promise<unknown>): Promise<string> => call.then(() => 'no error', String);
    const record = (link: SqlLink) => failureOf(new SqlJobLogStore(link, 'shop').exchange(undefined, 'all'));
    const failuresOf = async (link: SqlLink) => [
      await record(link),
      await failureOf(provideTable(link, JOBS)),
    ];
    await using creating = await open(true);
    await using migrated = await open(false);
    await server.query('DROP TABLE IF EXISTS advice_jobs');
    expect(await failuresOf(migrated.link)).toEqual(Array(2).fill(expect.stringContaining('CREATE TABLE')));

    await wire.refuse();
    let failures: string[] = [];
    await until(async () => {
      failures = [await record(creating.link), ...(await failuresOf(migrated.link))];
      return failures.every((failure) => failure.includes('ECONNREFUSED'));
    }, 'refused connections');
    expect(failures.join()).not.toMatch(/records: false|CREATE TABLE/);
  });
});
