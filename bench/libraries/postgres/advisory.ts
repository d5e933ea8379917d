import pg from 'pg';
import type { OpenLocks } from '../library.js';
import './count.js';

export const openAdvisory = advisory('');

export const openSharedAdvisory = advisory('_shared');

/** A session lock: each holder and waiter occupies a connection, and there is no TTL. */
function advisory(suffix: '' | '_shared'): OpenLocks {
  const lock = { name: 'advisory_lock', text: `SELECT pg_advisory_lock${suffix}(hashtextextended($1, 0))` };
  const unlock = {
    name: 'advisory_unlock',
    text: `SELECT pg_advisory_unlock${suffix}(hashtextextended($1, 0)) AS was_held`,
  };
  return (url) => {
    const pool = new pg.Pool({ connectionString: url });
    return Promise.resolve({
      async acquire(key) {
        const session = await pool.connect();
        await session.query({ ...lock, values: [key] });
        return async () => {
          const { rows } = await session.query<{ was_held: boolean }>({ ...unlock, values: [key] });
          session.release();
          return rows[0]?.was_held === true;
        };
      },
      close: () => pool.end(),
    });
  };
}
