import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import {
  Global,
  Inject,
  Logger,
  Module,
  type INestApplicationContext,
  type ModuleMetadata,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue, type Job } from 'bullmq';
import { Redis } from 'ioredis';
import { currentLease, LeaderOnly, LeaderService, Locked, LockModule, LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { Gate } from '../../support/gate.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

interface Mail {
  readonly customer: string;
  /** Blocks until the test releases it. */
  readonly slow?: boolean;
}

const CUSTOMERS = 20;
const MAILS = 300;
const PREFIX = 'shop';

let server: RedisServer;
let queue: Queue<Mail>;
let gate: Gate;
const open = new Set<INestApplicationContext>();
/** The customers being mailed right now, across all instances. */
const writing = new Set<string>();
let met: string[] = [];
let unlocked: string[] = [];
let sent = 0;

@Processor('mails', { concurrency: 5 })
class Mails extends WorkerHost {
  @Locked('customer:<job.data.customer>', { wait: '1m' })
  async process(job: Job<Mail>): Promise<void> {
    const { customer, slow } = job.data;
    if (writing.has(customer)) met.push(customer);
    writing.add(customer);
    await (slow ? gate.opened : sleep(10));
    if (!currentLease()?.held) unlocked.push(customer);
    writing.delete(customer);
    sent++;
  }
}

beforeAll(async () => {
  server = await RedisServer.start();
  queue = new Queue('mails', { connection: { host: '127.0.0.1', port: server.port } });
});

afterAll(async () => {
  await queue.close();
  await server.stop();
});

beforeEach(async () => {
  gate = new Gate();
  met = [];
  unlocked = [];
  sent = 0;
  await queue.obliterate({ force: true });
  jest.spyOn(Logger.prototype, 'log').mockImplementation(() => undefined);
});

afterEach(async () => {
  gate.open();
  await Promise.all([...open].map(close));
  jest.restoreAllMocks();
});

/** The application's own client, closed after the queues have stopped. */
@Global()
@Module({ providers: [{ provide: Redis, useFactory: () => new Redis(server.url) }], exports: [Redis] })
class ClientModule implements OnApplicationShutdown {
  constructor(@Inject(Redis) private readonly client: Redis) {}

  async onApplicationShutdown(): Promise<void> {
    await this.client.quit();
  }
}

type Imports = NonNullable<ModuleMetadata['imports']>;
const locks = (): Imports => [LockModule.forRoot({ backend: redis(server.url), prefix: PREFIX })];
const locksOfClient = (): Imports => [
  LockModule.forRootAsync({
    inject: [Redis],
    useFactory: (client: Redis) => ({ backend: redis(client), prefix: PREFIX }),
  }),
];

describe.each([
  ['before that of the locks', (queues: Imports) => [...queues, ...locks()]],
  ['behind that of the locks', (queues: Imports) => [...locks(), ...queues]],
  [
    'between the client of the application and the locks that use it',
    (queues: Imports) => [ClientModule, ...queues, ...locksOfClient()],
  ],
])('BullMQ workers whose module is imported %s', (_, order) => {
  const replica = async (): Promise<INestApplicationContext> => {
    const imports = order([
      BullModule.forRoot({ connection: { host: '127.0.0.1', port: server.port } }),
      BullModule.registerQueue({ name: 'mails' }),
    ]);
    const module = await Test.createTestingModule({ imports, providers: [Mails] }).compile();
    const app = await module.init();
    open.add(app);
    return app;
  };

  test('a job keeps its lock during shutdown, and the next instance waits for it', async () => {
    const older = await replica();
    await queue.add('mail', { customer: 'a', slow: true });
    await until(() => writing.has('a'), 'the first mail is being written');
    const newer = await replica();
    const closing = close(older);
    await until(() => older.get(Mails).worker.closing !== undefined, 'the older replica awaits its job');
    await queue.add('mail', { customer: 'a' });
    await until(() => newer.get(LockService).gauges.waiting === 1, 'the newer one waits for the customer');
    gate.open();
    await closing;
    await until(() => sent === 2, 'both are sent');
    expect({ met, unlocked, failed: await queue.getFailedCount() }).toEqual({
      met: [],
      unlocked: [],
      failed: 0,
    });
  });

  test('a rolling deployment with a full queue fails no job and keeps mutual exclusion', async () => {
    const mails = Array.from({ length: MAILS }, (_, n) => ({
      name: 'mail',
      data: { customer: `customer-${n % CUSTOMERS}` },
    }));
    await queue.addBulk(mails);
    const older = await replica();
    await until(() => sent > 20, 'the older replica is at work');
    const newer = await replica();
    await close(older);
    await until(() => sent >= MAILS, 'all are sent');
    expect({ sent, met, unlocked }).toEqual({ sent: MAILS, met: [], unlocked: [] });
    await close(newer);
    const counts = await queue.getJobCounts('failed', 'active', 'completed');
    expect(counts).toEqual({ failed: 0, active: 0, completed: MAILS });
    expect(await lockedKeys()).toEqual([]);
  });
});

async function close(app: INestApplicationContext): Promise<void> {
  open.delete(app);
  await app.close();
}

async function lockedKeys(): Promise<string[]> {
  const locks = new LockService(redis(server.url), { prefix: PREFIX });
  const keys: string[] = [];
  for await (const { key } of locks.list()) keys.push(key);
  await locks.stop();
  return keys;
}

test('a follower postpones the jobs of a @LeaderOnly processor, and uses up none of their attempts', async () => {
  @Processor('mails', { concurrency: 5 })
  class LeaderMails extends WorkerHost {
    @LeaderOnly()
    async process(_job: Job<Mail>): Promise<void> {
      sent++;
    }
  }
  const start = async (candidate: boolean): Promise<INestApplicationContext> => {
    const imports = [
      LockModule.forRoot({ backend: redis(server.url), prefix: PREFIX, leadership: { candidate } }),
      BullModule.registerQueue({ name: 'mails', connection: { host: '127.0.0.1', port: server.port } }),
    ];
    const app = await Test.createTestingModule({ imports, providers: [LeaderMails] }).compile();
    open.add(app);
    return app.init();
  };
  let received = 0;
  (await start(false)).get(LeaderMails).worker.on('active', () => received++);
  await queue.addBulk(Array.from({ length: CUSTOMERS }, () => ({ name: 'mail', data: { customer: 'ada' } })));
  await until(() => received > 5, 'the follower has given up its first jobs');
  await (await start(true)).get(LeaderService).waitForLeadership();
  await until(async () => (await queue.getCompletedCount()) === CUSTOMERS, 'all jobs are completed');
  expect([sent, await queue.getFailedCount()]).toEqual([CUSTOMERS, 0]);
});
