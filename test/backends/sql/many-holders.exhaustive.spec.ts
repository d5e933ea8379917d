import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Claim, Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { isGrant } from '../../../lib/spi/lock-backend.js';
import { Random } from '../../models/simulator/random.js';
import { MYSQL_FLAVORS } from '../../support/servers/mysql-by-url.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { granted, until } from '../../support/backends/redis-fixture.js';

const HOLDERS = 1_000;
/** The rows read if each holder scanned all earlier ones. */
const SQUARE = (HOLDERS * HOLDERS) / 2;
const STEPS = 300;
const PERMITS = 120;

interface Database {
  readonly name: string;
  open(): Promise<PostgresFixture | MysqlFixture>;
  /** Rows of holders that the server has read since it started. */
  rowsRead(trial: PostgresFixture | MysqlFixture): Promise<number>;
  /** Sets the ends of leases to a moment ago. */
  readonly past: string;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    open: () => PostgresFixture.open(),
    rowsRead: async ({ server }) => {
      const rows = (): Promise<readonly Record<string, unknown>[]> =>
        server.query(
          `SELECT seq_tup_read + coalesce(idx_tup_fetch, 0) AS read, n_tup_ins + n_tup_del AS changed,
                  (SELECT count(*) FROM pg_stat_activity WHERE application_name = 'nestjs-interlock') AS open
             FROM pg_stat_user_tables WHERE relname = 'interlock_holder'`,
        );
      // A connection flushes its statistics when it closes.
      await until(async () => Number((await rows())[0]?.['open']) === 0, 'the end of all connections');
      let before: unknown;
      for (let row = (await rows())[0]; row?.['changed'] !== before; row = (await rows())[0]) {
        before = row?.['changed'];
        await sleep(600);
      }
      return Number((await rows())[0]?.['read']);
    },
    past: `clock_timestamp() - interval '1 millisecond'`,
  },
  ...MYSQL_FLAVORS.map(({ name, start }): Database => ({
    name,
    open: async () => new MysqlFixture(await start()),
    rowsRead: async ({ server }) => {
      const rows = await server.query(
        `SHOW GLOBAL STATUS WHERE Variable_name IN ('Handler_read_rnd_next', 'Handler_read_next', 'Handler_read_prev')`,
      );
      return rows.reduce((sum, row) => sum + Number(row['Value']), 0);
    },
    past: `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) - 1000`,
  })),
];

describe.each(DATABASES)('many shared holders on $name', ({ open, rowsRead, past }) => {
  let trial: PostgresFixture | MysqlFixture;
  beforeAll(async () => {
    trial = await open();
    await trial.connect();
    await trial.stopAll();
  });
  afterAll(() => trial.close());

  /** Returns the cached holder summary and the actual totals. */
  const sums = async (): Promise<{ kept: string[]; real: string[] }> => {
    const [row] = await trial.server.query(
      `SELECT l.owner AS kept, CONCAT_WS(' ', '+', MIN(h.mode), MIN(h.permits), SUM(h.take), COUNT(*)) AS heads
         FROM interlock_lock AS l JOIN interlock_holder AS h ON h.${column('key')} = l.${column('key')} GROUP BY l.owner`,
    );
    const parts = (text: unknown): string[] => (typeof text === 'string' ? text.split(' ').slice(0, 5) : []);
    return { kept: parts(row?.['kept']), real: parts(row?.['heads']) };
  };
  const column = (name: string): string => (trial instanceof PostgresFixture ? name : `\`${name}\``);

  it.each([{ mode: 'shared' }, { mode: 'permits', of: HOLDERS }] as const)(
    'acquire, renew and release without scanning each other: %j',
    async (terms) => {
      const claims = Array.from({ length: HOLDERS }, () => trial.claim({ ...terms, ttlMs: 600_000 }));
      const grants: Grant[] = [];
      const countReads = async (work: (backend: LockBackend) => Promise<unknown>): Promise<number> => {
        const before = await rowsRead(trial);
        const { backend } = await trial.connect();
        await work(backend);
        await trial.stopAll();
        return (await rowsRead(trial)) - before;
      };
      const coming = await countReads(async (backend) => {
        for (const claim of claims) grants.push(await granted(backend, claim));
      });
      const renewing = await countReads((backend) => backend.renew(grants));
      const going = await countReads(async (backend) => {
        for (const grant of grants) expect(await backend.release(grant)).toBe('released');
      });
      expect(Math.max(coming, renewing, going)).toBeLessThan(SQUARE / 5);
      expect(coming + renewing + going).toBeGreaterThan(0);
    },
    120_000,
  );

  it.each([1, 2, 3])(
    'have a correct summary after random operations: seed %i',
    async (seed) => {
      const random = new Random(seed);
      const { backend } = await trial.connect();
      const key = 'trial:key';
      let inside: Grant[] = [];
      const any = (): Grant => inside.splice(random.integer(0, inside.length - 1), 1)[0]!;
      const randomClaim = (): Claim =>
        trial.claim({
          mode: 'permits',
          ttlMs: 600_000,
          take: random.integer(1, 3),
          of: random.chance(0.02) ? 100 : PERMITS,
        });
      const taken = (): number => inside.reduce((sum, { claim }) => sum + claim.take, 0);
      const least = (claim: Claim): number => Math.min(claim.of, ...inside.map((one) => one.claim.of));

      for (let step = 0; step < STEPS; step++) {
        const dice = random.next();
        if (dice < 0.6 || inside.length < 40) {
          const claim = randomClaim();
          const fits = taken() + claim.take <= least(claim);
          const answer = await backend.claim(claim);
          expect(isGrant(answer)).toBe(fits);
          if (isGrant(answer)) inside.push(answer);
        } else if (dice < 0.85) {
          expect(await backend.release(any())).toBe('released');
        } else if (dice < 0.92) {
          await backend.abandon(any().claim);
        } else if (dice < 0.99) {
          const { owner } = any().claim;
          await trial.server.query(
            `UPDATE interlock_holder SET lease_until = ${past}, closed_until = ${past} WHERE owner = '${owner}'`,
          );
          // The summary may be trusted for this long.
          await sleep(5);
        } else {
          expect(await backend.evict(key)).toBe(true);
          inside = [];
        }
        if (step % 10 > 0) continue;
        const { kept, real } = await sums();
        // The cached minimum of permits may come from a holder that has left.
        if (kept.length > 0) expect([kept[1], kept[3], kept[4]]).toEqual([real[1], real[3], real[4]]);
      }
      await backend.evict(key);
      await trial.stopAll();
    },
    120_000,
  );
});
