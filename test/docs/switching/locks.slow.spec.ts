/** Runs the switching guide's two deployments for each kind of lock, with contention in every mix of versions. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { applyDecorators, Inject } from '@nestjs/common';
import pg from 'pg';
import { Locked, LockService } from 'nestjs-interlock';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';
import { variants } from '../../support/variants.js';
import { Deployment, lockModule, type Application } from './deployment.js';
import { advisoryLock, getLock, library, semaphore, setNx, Under, type OldLock } from './old-locks.js';

type Work = () => Promise<void>;
interface Seats {
  sell(id: string, work: Work): Promise<void>;
}
type Version = () => Application<Seats>;

let redis: RedisServer;
let postgres: PostgresServer;

beforeAll(async () => {
  redis = await RedisServer.start();
  postgres = await PostgresServer.start();
});
afterAll(() => Promise.all([redis.stop(), postgres.stop()]));

/** A version whose method has these decorators, from the top, and the old lock below them. */
function version(
  decorators: MethodDecorator[],
  open?: () => OldLock,
  modules = () => [lockModule(redis.url, 'shop')],
): Version {
  return () => {
    const oldLock = open?.();
    const fromBottom = [...decorators, ...(oldLock ? [Under(oldLock)] : [])].toReversed();
    class Service implements Seats {
      @applyDecorators(...fromBottom)
      async sell(id: string, work: Work): Promise<void> {
        expect(id).toBe('7');
        await work();
      }
    }
    return { imports: modules(), service: Service, oldLock };
  };
}

/** Deploys the versions in turn. Returns the most callers that were inside at once, and the skipped calls. */
async function contend(...versions: Version[]): Promise<{ maxInside: number; skipped: number }> {
  const result = { maxInside: 0, skipped: 0 };
  let inside = 0;
  const deployment = new Deployment<Seats>(async (services) => {
    const callers = [...services, ...services];
    let runs = 0;
    const work = async (): Promise<void> => {
      runs++;
      result.maxInside = Math.max(result.maxInside, ++inside);
      await sleep(10);
      inside--;
    };
    await Promise.all(callers.map((seats) => seats.sell('7', work)));
    expect(runs).toBeGreaterThan(0);
    result.skipped += callers.length - runs;
  });
  try {
    for (const next of versions) await deployment.rollOut(next);
    return result;
  } finally {
    await deployment.stop();
  }
}

const EXCLUSIVE = { maxInside: 1, skipped: 0 };
const locked = Locked('seat:<id>');
const switchFrom = (open: () => OldLock, next = locked): ReturnType<typeof contend> =>
  contend(version([], open), version([next], open), version([next]));

test.each([...variants(['redlock', 'redis-semaphore', 'verrou'])])(
  'a switch from %s keeps exclusion',
  async (name) => {
    expect(await switchFrom(() => library(name, redis.url, 'seat:7'))).toEqual(EXCLUSIVE);
  },
);

test('a switch in one deployment violates exclusion', async () => {
  const old = version([], () => library('redlock', redis.url, 'seat:7'));

  // Repeated, because the calls may not overlap on a stalled machine.
  await until(async () => (await contend(old, version([locked]))).maxInside > 1, 'two holders');
});

test('a switch from a semaphore keeps its limit', async () => {
  const result = await switchFrom(
    () => semaphore(redis.url, 'seat:7', 2),
    Locked('seat:<id>', { permits: 2 }),
  );

  expect(result).toEqual({ maxInside: 2, skipped: 0 });
});

test('a switch from SET NX keeps exclusion, and never skips all callers', async () => {
  const { maxInside, skipped } = await switchFrom(
    () => setNx(redis.url, 'seat:7'),
    Locked('seat:<id>', { wait: 0, onBusy: 'skip' }),
  );

  expect(maxInside).toBe(1);
  expect(skipped).toBeGreaterThan(0);
});

test.each([...variants(['pg_advisory_lock', 'GET_LOCK'])])(
  'a switch from SQL %s keeps exclusion',
  async (name) => {
    const mariadb = name === 'GET_LOCK' ? await MariadbServer.start() : undefined;
    const open = (): OldLock =>
      mariadb ? getLock(mariadb.url, 'seat:7') : advisoryLock(postgres.url, 'seat:7');

    expect(await switchFrom(open).finally(() => mariadb?.stop())).toEqual(EXCLUSIVE);
  },
);

test('renaming a key keeps exclusion', async () => {
  const keys = [['seat:<id>'], ['seat:<id>', 'seats/<id>'], ['seats/<id>']];

  expect(await contend(...keys.map((key) => version([Locked(key)])))).toEqual(EXCLUSIVE);
});

test.each([...variants(['prefix', 'server'])])('changing the %s keeps exclusion', async (change) => {
  const other = change === 'server' ? await RedisServer.start() : undefined;
  const [url, prefix] = other ? [other.url, 'shop'] : [redis.url, 'store'];
  const before = Locked('seat:<id>', { locks: 'before' });

  const result = await contend(
    version([locked]),
    version([locked, before], undefined, () => [
      lockModule(url, prefix),
      lockModule(redis.url, 'shop', 'before'),
    ]),
    version([locked], undefined, () => [lockModule(url, prefix)]),
  ).finally(() => other?.stop());

  expect(result).toEqual(EXCLUSIVE);
});

/** A version whose method is `body`. */
function calling(body: (locks: LockService, work: Work) => Promise<unknown>): Version {
  class Service implements Seats {
    constructor(@Inject(LockService) readonly locks: LockService) {}

    async sell(_id: string, work: Work): Promise<void> {
      await body(this.locks, work);
    }
  }
  return () => ({ imports: [lockModule(redis.url, 'shop')], service: Service });
}

test('a switch from a SET NX that is left to expire does not repeat the work', async () => {
  const old = setNx(redis.url, 'reminder', 3_600_000);
  let runs = 0;
  // Every call passes the new marker before the old key is dropped, so the test need not wait for the hour.
  const deployment = new Deployment<Seats>((services) =>
    Promise.all(services.map((seats) => seats.sell('7', async () => void runs++))),
  );
  try {
    await deployment.rollOut(calling((_, work) => old.run(work)));
    await deployment.rollOut(
      calling((locks, work) => locks.once('reminder', { within: '1h' }, () => old.run(work))),
    );
    await deployment.rollOut(calling((locks, work) => locks.once('reminder', { within: '1h' }, work)));
  } finally {
    await Promise.all([deployment.stop(), old.close()]);
  }

  expect(runs).toBe(1);
});

describe('a switch from a row lock', () => {
  type Database = pg.Pool | pg.PoolClient;
  let pool: pg.Pool;
  let increments = 0;

  beforeAll(async () => {
    pool = new pg.Pool({ connectionString: postgres.url });
    await pool.query('CREATE TABLE counter AS SELECT 0 AS n');
  });
  afterAll(() => pool.end());

  const read = async (db: Database): Promise<number> =>
    (await db.query<{ n: number }>('SELECT n FROM counter')).rows[0]!.n;

  async function increment(db: Database): Promise<void> {
    await db.query('UPDATE counter SET n = $1', [(await read(db)) + 1]);
    increments++;
  }

  async function withRowLock(work: (db: Database) => Promise<void>): Promise<void> {
    const client = await pool.connect();
    try {
      await client.query('BEGIN; SELECT FROM counter FOR UPDATE');
      await work(client);
      await client.query('SELECT pg_sleep(0.02); COMMIT'); // exposes a lock that ends before the commit
    } finally {
      client.release(true);
    }
  }

  test('loses no update', async () => {
    const result = await contend(
      calling((_, work) => withRowLock((db) => work().then(() => increment(db)))),
      calling((locks, work) =>
        locks.using('counter', () => withRowLock((db) => work().then(() => increment(db)))),
      ),
      calling((locks, work) => locks.using('counter', () => work().then(() => increment(pool)))),
    );

    expect(result).toEqual(EXCLUSIVE);
    expect(await read(pool)).toBe(increments);
  });
});
