import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { createConnection, type Connection } from 'mysql2/promise';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { failureOf, granted } from '../../support/backends/redis-fixture.js';

describe.each(MYSQL_FLAVORS)('$name tables from an older release', ({ start }) => {
  let trial: MysqlFixture;
  let reader: Connection | undefined;
  beforeAll(async () => {
    trial = new MysqlFixture(await start());
    await trial.connect();
  });
  afterEach(async () => {
    await reader?.end();
    reader = undefined;
    await trial.stopAll();
  });
  afterAll(() => trial.close());

  const dropColumn = (): Promise<unknown> =>
    trial.server.query('ALTER TABLE interlock_holder DROP COLUMN lingers');
  const hasColumn = async (): Promise<boolean> =>
    (await trial.server.query(`SHOW COLUMNS FROM interlock_holder LIKE 'lingers'`)).length === 1;
  const read = async (): Promise<void> => {
    reader = await createConnection(trial.server.url);
    await reader.query('START TRANSACTION');
    await reader.query('SELECT COUNT(*) FROM interlock_holder');
  };

  it('get the columns that they lack', async () => {
    await dropColumn();
    await granted((await trial.connect()).backend, trial.claim({ mode: 'shared' }));
    expect(await hasColumn()).toBe(true);
  });

  it('are not altered with `create: false`, and the startup error has the SQL to run', async () => {
    await dropColumn();
    const { message } = await failureOf(trial.connect(mysql(trial.server.url, { create: false })));
    const [change = ''] = /ALTER TABLE .*(?=\.$)/.exec(message) ?? [];
    await trial.server.query(change);
    await trial.connect(mysql(trial.server.url, { create: false }));
  });

  it('are not altered while a transaction uses them, which startup reports', async () => {
    await dropColumn();
    await read();
    const { message, certainty } = await failureOf(trial.connect());
    expect(message).toMatch(
      /from an older release and lack a column: .* \(a long-running transaction is using them\)/,
    );
    expect(certainty).toBe('unknown');
    await reader?.query('COMMIT');
    await trial.connect();
    expect(await hasColumn()).toBe(true);
  });
});
