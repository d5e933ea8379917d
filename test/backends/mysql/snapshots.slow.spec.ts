import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createPool, type Pool, type RowDataPacket } from 'mysql2/promise';
import { fenceGuard, mysql } from '../../../lib/backends/mysql/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { granted } from '../../support/backends/redis-fixture.js';

/** The default since MariaDB 11.6. The procedures are called directly, because the backend would retry. */
describe('MariaDB with innodb_snapshot_isolation', () => {
  let trial: MysqlFixture;
  let pool: Pool;
  beforeAll(async () => {
    trial = await MysqlFixture.open('--innodb-snapshot-isolation=ON');
    pool = createPool({ uri: trial.server.url, connectionLimit: 20 });
    const { backend } = await trial.connect();
    await backend.release(await granted(backend, trial.claim()));
  });
  afterAll(async () => {
    await pool.end();
    await trial.close();
  });

  it('lets an abandon wait for a row that is being updated', async () => {
    const connection = await pool.getConnection();
    await connection.query('BEGIN');
    await connection.query('UPDATE interlock_lock SET fence = fence + 1');
    const abandoning = pool.query(`CALL interlock_abandon_v11('trial:key', 'late', 60000)`);
    await Promise.all([abandoning, sleep(100).then(() => connection.query('COMMIT'))]);
    connection.release();
  });

  it('grants a new key to exactly one of many concurrent claims, without errors', async () => {
    const attempt = async (key: string, owner: string): Promise<string> => {
      const call = `CALL interlock_claim_v11(?, ?, 'e', 1, 1, 20000, 0, 0, '')`;
      const [sets] = await pool.query<RowDataPacket[][]>(call, [key, owner]);
      return String(sets[0]?.[0]?.['reply']);
    };
    for (let round = 0; round < 100; round++) {
      const tries = Array.from({ length: 20 }, (_, nth) => attempt(`new:${round}`, `owner-${nth}`));
      const replies = await Promise.all(tries);
      expect(replies.filter((reply) => reply.startsWith('g'))).toHaveLength(1);
    }
  });

  it('refuses the guard of a lease that was renewed after a REPEATABLE READ transaction had begun to read', async () => {
    const locks = new Locks(mysql(trial.server.url), { prefix: 'interlock' });
    await locks.start();
    const lease = await locks.acquire('k');
    const connection = await pool.getConnection();
    await connection.query('START TRANSACTION WITH CONSISTENT SNAPSHOT');
    await lease.extend('20s');
    await expect(connection.query(`SELECT 1 WHERE ${fenceGuard(lease)}`)).rejects.toMatchObject({
      errno: 1020,
    });
    await connection.query('ROLLBACK');
    connection.release();
    await locks.stop();
  });
});
