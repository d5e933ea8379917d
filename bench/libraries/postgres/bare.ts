import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { pollUntilGranted, type OpenLocks } from '../library.js';
import './count.js';

/** The advisory lock serializes the workers, because PostgreSQL fails when two sessions create the same table. */
const TABLE = `SELECT pg_advisory_xact_lock(-1, -1); CREATE TABLE IF NOT EXISTS bare (
  key text COLLATE "C" PRIMARY KEY, owner text COLLATE "C" NOT NULL, held_until timestamptz NOT NULL
) WITH (fillfactor = 50)`;

const CLAIM = {
  name: 'bare_claim',
  text: `INSERT INTO bare AS b (key, owner, held_until) VALUES ($1, $2, clock_timestamp() + $3 * interval '1 millisecond')
    ON CONFLICT (key) DO UPDATE SET owner = excluded.owner, held_until = excluded.held_until
    WHERE b.held_until <= clock_timestamp()`,
};
/** Keeps the row; deleting and reinserting it measured the same. */
const RELEASE = {
  name: 'bare_release',
  text: `UPDATE bare SET held_until = '-infinity' WHERE key = $1 AND owner = $2`,
};

/** A conditional upsert and a conditional update, prepared, using server time. */
export const openBare: OpenLocks = async (url, ttlMs) => {
  const pool = new pg.Pool({ connectionString: url });
  await pool.query(TABLE);
  return {
    async acquire(key) {
      const owner = randomUUID();
      await pollUntilGranted(
        async () => (await pool.query({ ...CLAIM, values: [key, owner, ttlMs] })).rowCount === 1,
      );
      return async () => (await pool.query({ ...RELEASE, values: [key, owner] })).rowCount === 1;
    },
    close: () => pool.end(),
  };
};
