import { afterEach, expect, jest, test } from '@jest/globals';
import { granted } from '../../support/backends/redis-fixture.js';
import { SQL_DATABASES } from '../../support/backends/sql-databases.js';
import { variants } from '../../support/variants.js';

const ROWS = 3_000;
/** One round through the table takes seven. The others make up for sweeps that a stalled machine cuts short. */
const MAX_PROCESSES = 20;
/** A row with a recent fencing token is kept, like a live marker. */
const RECENT_FENCE = 9e15;

afterEach(() => void jest.restoreAllMocks());

test.each(variants(SQL_DATABASES))(
  'on $name, processes that each sweep once and stop delete all expired markers',
  async (database) => {
    const fixture = await database.open();
    const { server } = fixture;
    const expired = async (): Promise<number> =>
      (await server.query('SELECT 1 FROM interlock_lock WHERE fence = 1')).length;
    try {
      await fixture.connect();
      const rows = Array.from({ length: ROWS }, (_, n) => `('trial~once:${n}', ${n % 2 ? 1 : RECENT_FENCE})`);
      const key = database.kind === 'mysql' ? '`key`' : 'key';
      await server.query(`INSERT INTO interlock_lock (${key}, fence) VALUES ${rows.join()}`);
      // The first grant of each process starts a sweep.
      jest.spyOn(Math, 'random').mockReturnValue(0.999);
      for (let nth = 0; nth < MAX_PROCESSES && (await expired()) > 0; nth++) {
        const { backend } = await fixture.connect();
        await granted(backend, fixture.claim({ key: `trial:seat:${nth}` }));
        await fixture.stopAll();
      }
      expect(await expired()).toBe(0);
      expect(await server.query(`SELECT 1 FROM interlock_lock WHERE fence = ${RECENT_FENCE}`)).toHaveLength(
        ROWS / 2,
      );
    } finally {
      await fixture.close();
    }
  },
);
