/**
 * On PostgreSQL, a notification follows its commit in a statement of its own. Here the caller loses its connections as soon
 * as its call resolves, and the receiver's clock is stopped, so only a notification that was already sent can wake it.
 */
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Socket } from 'node:net';
import type { Provider } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import pg from 'pg';
import {
  JobHandler,
  JobService,
  LockModule,
  LockService,
  trackTransaction,
  type JobContext,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { BarrierService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { NotificationRouter } from '../../lib/backends/shared/notification-router.js';
import { Gate } from '../support/gate.js';
import { ASKING, PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

let server: PostgresServer;
let prefixes = 0;
const cleanups: (() => unknown)[] = [];

beforeAll(async () => {
  server = await PostgresServer.start();
});
afterAll(() => server.stop());
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function start(options: LockModuleOptions, providers: Provider[] = []): Promise<TestingModule> {
  const locks = LockModule.forRoot({ ...options, prefix: `exit${prefixes}x`, callTimeout: '20s' });
  const imports = [locks, QueueModule.forRoot(), SignalModule.forRoot(), LatchModule.forRoot()];
  const app = await Test.createTestingModule({ imports, providers }).compile();
  app.useLogger(false);
  await app.init();
  cleanups.push(() => app.close());
  return app;
}

async function startBoth(
  providers: Provider[] = [],
  time: { clock?: ManualClock } = { clock: new ManualClock() },
) {
  prefixes++;
  const receiver = await start({ backend: postgres(server.url, { schema: 'public' }), ...time }, providers);
  const sockets: Socket[] = [];
  let hasExited = false;
  const stream = (): Socket => {
    const socket = new Socket();
    sockets.push(socket);
    if (hasExited) socket.cork();
    return socket;
  };
  const pool = new pg.Pool({ connectionString: server.url, stream });
  cleanups.push(() => pool.end());
  const caller = await start({ backend: postgres(pool, { schema: 'public' }) });
  cleanups.push(() => {
    hasExited = false;
    for (const socket of sockets) socket.uncork();
  });
  const exitAfter = async (call: Promise<unknown>): Promise<void> => {
    await call;
    hasExited = true;
    for (const socket of sockets) socket.cork();
  };
  return { receiver, caller, exitAfter };
}

/** Waits until a statement finds a row. `%prefix` stands for the names of this test. */
function untilStored(from: string): Promise<void> {
  const select = `SELECT FROM ${from.replace('%prefix', `'%exit${prefixes}x%'`)}`;
  return until(async () => (await server.query(select)).length > 0, select);
}

/** Waits for the receiver, and fails instead of hanging. */
async function woken<T>(waiting: Promise<T>): Promise<T> {
  let hasSettled = false;
  void Promise.allSettled([waiting]).then(() => (hasSettled = true));
  await until(() => hasSettled, 'the receiver is woken', 20_000);
  return waiting;
}

async function begin(): Promise<pg.Client> {
  const client = new pg.Client({ connectionString: server.url, application_name: ASKING });
  await client.connect();
  cleanups.push(() => client.end());
  await client.query('BEGIN');
  return client;
}

const CONSUMER_WAITS = `interlock_queue_v1 WHERE name LIKE %prefix AND ears <> ''`;
/** A waiter's address starts with its channel. */
const CELL_HAS_WAITER = `interlock_cell_v1 WHERE name LIKE %prefix AND state LIKE '%interlock%'`;

describe('a process that exits as soon as its call resolves has woken', () => {
  type Call = () => Promise<unknown>;
  const deliver = async (queues: QueueService, key?: string) => {
    await queues.push('q', 1, key === undefined ? {} : { key });
    return (await queues.take('q'))!;
  };

  it.each(
    variants<[string, (queues: QueueService) => Promise<Call>]>([
      ['push', async (queues) => () => queues.push('q', 1)],
      [
        'resume',
        async (queues) => {
          await queues.pause('q');
          await queues.push('q', 1);
          return () => queues.resume('q');
        },
      ],
      [
        'nack',
        async (queues) => {
          const message = await deliver(queues);
          return () => message.nack({ delay: 0 });
        },
      ],
      [
        'an ack that unblocks a key',
        async (queues) => {
          const message = await deliver(queues, 'k');
          await queues.push('q', 1, { key: 'k' });
          return () => message.ack();
        },
      ],
      [
        'redrive',
        async (queues) => {
          await (await deliver(queues)).reject();
          return () => queues.redrive('q');
        },
      ],
    ]),
  )('a consumer, after %s', async (_, prepare) => {
    const { receiver, caller, exitAfter } = await startBoth();
    const call = await prepare(caller.get(QueueService));
    const taking = receiver.get(QueueService).take('q', { wait: '1h' });
    await untilStored(CONSUMER_WAITS);
    await exitAfter(call());
    expect(await woken(taking)).toMatchObject({ data: 1 });
  });

  it('a consumer, after a push in a transaction, which makes it poll for the commit', async () => {
    const clock = new ManualClock();
    const { receiver, caller, exitAfter } = await startBoth([], { clock });
    const transaction = await begin();
    const taking = receiver.get(QueueService).take('q', { wait: '1h' });
    await untilStored(CONSUMER_WAITS);
    await exitAfter(caller.get(QueueService).push('q', 1, { transaction }));
    await untilStored(
      `${CONSUMER_WAITS} AND left(ears, 16)::bigint < extract(epoch FROM now()) * 1e6 + 250000`,
    );
    await transaction.query('COMMIT');
    // Far less than the usual interval of 5 s passes, in steps, because the consumer's timer may not be set yet.
    let isTaken = false;
    void taking.then(() => (isTaken = true));
    let stepsLeft = 10;
    await until(
      async () => {
        if (stepsLeft-- > 0) await clock.advance(250);
        return isTaken;
      },
      'the consumer polls',
      20_000,
      200,
    );
    expect(await taking).toMatchObject({ data: 1 });
  });

  // A waiter for a lock needs heartbeats, so its clock runs and its notifications are counted instead.
  it.each(
    variants([
      ['release', 20],
      ['release', 1],
      ['forceRelease', 1],
    ] as const),
  )('the waiters for locks, after %s of %i', async (method, length) => {
    const { receiver, caller, exitAfter } = await startBoth([], {});
    const locks = caller.get(LockService);
    const keys = Array.from({ length }, (_, nth) => `k${nth}`);
    const leases = await Promise.all(keys.map((key) => locks.acquire(key)));
    const acquiring = Promise.all(keys.map((key) => receiver.get(LockService).acquire(key, { wait: '1h' })));
    for (const key of keys)
      await until(async () => ((await locks.inspect(key))?.waiting ?? 0) > 0, 'the receiver waits');
    const receive = jest.spyOn(NotificationRouter.prototype, 'receive');
    cleanups.push(() => receive.mockRestore());
    await exitAfter(
      Promise.all(
        method === 'release'
          ? leases.map((lease) => lease.release())
          : keys.map((key) => locks.forceRelease(key)),
      ),
    );
    const wakeUps = (): unknown[] => receive.mock.calls.filter(([payload]) => !/^[@!]/.test(payload));
    await until(() => wakeUps().length >= length, 'each waiter is notified', 20_000);
    await Promise.all((await acquiring).map((lease) => lease.release()));
  });

  it('the waiter for a latch', async () => {
    const { receiver, caller, exitAfter } = await startBoth();
    await caller.get(LatchService).open('l', { count: 1 });
    const waiting = receiver.get(LatchService).wait('l', { timeout: '1h' });
    await untilStored(CELL_HAS_WAITER);
    await exitAfter(caller.get(LatchService).countDown('l'));
    await expect(woken(waiting.then(() => 'open'))).resolves.toBe('open');
  });

  it('the other party of a barrier', async () => {
    const { receiver, caller, exitAfter } = await startBoth();
    const arrive = (app: TestingModule) => app.get(BarrierService).wait('b', { parties: 2, timeout: '1h' });
    const waiting = arrive(receiver);
    await untilStored(CELL_HAS_WAITER);
    await exitAfter(arrive(caller));
    expect(await woken(waiting)).toMatchObject({ round: 1 });
  });

  it('the subscriber of a signal', async () => {
    const { receiver, caller, exitAfter } = await startBoth();
    const waiting = receiver.get(SignalService).wait('s', { timeout: '1h' });
    await untilStored('interlock_signal_wait_v1 WHERE name LIKE %prefix');
    await exitAfter(caller.get(SignalService).broadcast('s', 1));
    expect(await woken(waiting)).toMatchObject({ data: 1 });
  });

  it.each(variants(['a tracked transaction', 'schedule', 'trigger'] as const))(
    'the handler of a job, after %s',
    async (how) => {
      const ran = new Gate<string>();
      class Reports {
        @JobHandler('report') run({ name }: JobContext): void {
          ran.open(name);
        }
      }
      const { receiver, caller, exitAfter } = await startBoth([Reports]);
      const jobs = caller.get(JobService);
      await receiver
        .get(JobService)
        .schedule('r', { handler: 'report', cron: '0 9 29 2 *', timeZone: 'UTC' });
      await until(
        async () => (await jobs.schedules()).jobs[0]?.replicas.length === 1,
        'the handler is known',
      );
      const connection = await begin();
      const transaction = async <T>(run: (client: pg.Client) => Promise<T>): Promise<T> => {
        const result = await run(connection);
        await connection.query('COMMIT');
        return result;
      };
      const calls = {
        schedule: () => jobs.schedule('r', { handler: 'report', at: new Date() }),
        trigger: () => jobs.trigger('r'),
        'a tracked transaction': () =>
          trackTransaction({ connection, transaction }, () => jobs.trigger('r', { transaction: true })),
      };
      await exitAfter(calls[how]());
      expect(await woken(ran.opened)).toBe('r');
    },
  );
});
