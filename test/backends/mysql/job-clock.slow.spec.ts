import { afterAll, expect, it } from '@jest/globals';
import { createConnection } from 'mysql2/promise';
import { SqlJobLogStore } from '../../../lib/jobs/records/stores/sql/sql-job-log-store.js';
import { JOBS } from '../../../lib/storage/sql/schema/job-table.js';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import { tableText } from '../../../lib/storage/sql/schema/feature-table.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';

const CLOCKS_GO_BACK = Date.parse('2026-10-25T01:00:00Z') / 1_000;

// makes SYSDATE() follow SET timestamp, as the other time functions do
const server = await MariadbServer.start('--sysdate-is-now');
afterAll(() => server.stop());

it('job records tell the two passes of a repeated hour apart', async () => {
  const connection = await createConnection({ uri: server.url, multipleStatements: true, rowsAsArray: true });
  try {
    await connection.query(`
      INSERT INTO mysql.time_zone VALUES (9999, 'N');
      INSERT INTO mysql.time_zone_name VALUES ('Test/Summer', 9999);
      INSERT INTO mysql.time_zone_transition_type VALUES (9999, 0, 3600, 0, 'W'), (9999, 1, 7200, 1, 'S');
      INSERT INTO mysql.time_zone_transition VALUES (9999, ${CLOCKS_GO_BACK - 864_000}, 1), (9999, ${CLOCKS_GO_BACK}, 0);
      SET time_zone = 'Test/Summer';
      ${tableText('jobs', JOBS, 'mysql')}`);
    const ask: SqlLink['ask'] = async ({ text, values }) =>
      ((await connection.query(text, [...values]))[0] as unknown as string[][]).flat();
    const journal = new SqlJobLogStore({ kind: 'mysql', nameOf: (part) => part, ask } as SqlLink, 'app');
    for (const seconds of [CLOCKS_GO_BACK - 1_800, CLOCKS_GO_BACK + 1_800]) {
      await connection.query(`SET timestamp = ${seconds}`);
      expect((await journal.exchange(undefined, [])).nowMs).toBe(seconds * 1_000);
    }
  } finally {
    await connection.end();
  }
});
