import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { pollUntilGranted, type OpenLocks } from '../library.js';
import './count.js';

/** The advisory lock serializes the workers, because PostgreSQL fails when two sessions create the same table. */
const TABLE = `SELECT pg_advisory_xact_lock(-1, -1); CREATE TABLE IF NOT EXISTS shedlock (
  name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL, locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL
)`;
const NOW = "timezone('utc', current_timestamp)";
const END = `${NOW} + make_interval(secs => $3)`;

const LOCK = {
  name: 'shedlock_lock',
  text: `INSERT INTO shedlock AS s (name, lock_until, locked_at, locked_by) VALUES ($1, ${END}, ${NOW}, $2)
    ON CONFLICT (name) DO UPDATE SET lock_until = ${END}, locked_at = ${NOW}, locked_by = $2 WHERE s.lock_until <= ${NOW}`,
};
const UNLOCK = {
  name: 'shedlock_unlock',
  text: `UPDATE shedlock SET lock_until = ${NOW} WHERE name = $1 AND locked_by = $2`,
};

/** ShedLock's approach with server time. Polling is added here. */
export const openShedlock: OpenLocks = async (url, ttlMs) => {
  const pool = new pg.Pool({ connectionString: url });
  await pool.query(TABLE);
  return {
    async acquire(key) {
      const by = randomUUID();
      const values = [key, by, ttlMs / 1000];
      await pollUntilGranted(async () => (await pool.query({ ...LOCK, values })).rowCount === 1);
      return async () => (await pool.query({ ...UNLOCK, values: [key, by] })).rowCount === 1;
    },
    close: () => pool.end(),
  };
};
