/** Runs the manual's recipes for BullMQ and for TypeORM's pool in several processes, through failures and crashes. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Queue } from 'bullmq';
import { GuideProject, type Program } from '../../docs/guide-project.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';

const LIMIT_MS = 60_000;

const mainOf = (imports: string, modules: string, body = ''): string => `
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-interlock';
${imports}
@Module({ imports: [${modules}] })
class AppModule {}
const app = await NestFactory.createApplicationContext(AppModule, { logger: ['warn', 'error'] });
app.enableShutdownHooks();
console.log('ready');
${body}`;

/** Replaces the recipe's work. A job can hang or throw on its first run, and the others count overlaps. */
const WORK = `
const run = await store.incr('runs:' + job.id);
if (job.name === 'hang' && run === 1) await new Promise(() => console.log('hanging'));
if (job.name === 'throw' && run === 1) throw new Error('planned');
if ((await store.incr('inside:' + job.data.user)) > 1) await store.incr('overlaps');
await sleep(100);
await store.decr('inside:' + job.data.user);`;

/** Increments a counter in more concurrent transactions than the pool has connections, and then keeps a lock. */
const COUNT = `
const locks = app.get(LockService);
const increment = (fails) => app.get(DataSource).transaction((manager) => locks.using('count', { wait: '1m' }, async () => {
  const [{ n }] = await manager.query('SELECT n FROM counter');
  await manager.query('UPDATE counter SET n = $1', [n + 1]);
  if (fails) throw new Error('planned');
}));
await Promise.allSettled(Array.from({ length: 25 }, (_, nth) => increment(nth % 5 === 0)));
console.log('counted');
await locks.acquire('kept', { wait: Infinity, ttl: process.env.TTL });
console.log('holding');
setInterval(() => undefined, 1000);`;

/** Fails if it runs twice, and is slow enough for instances to overlap. */
const MIGRATION = `
export class Counter1767225600000 {
  up = (runner) => runner.query('CREATE TABLE counter AS SELECT 0 AS n FROM pg_sleep(2)');
}`;

const project = new GuideProject(['docs/reference/bullmq.md', 'docs/backends/postgres.md']);
const running: Program[] = [];
let library: CompiledLibrary;
let redis: RedisServer;
let postgres: PostgresServer;

const printed = (program: Program, text: string): Promise<unknown> =>
  untilReady(
    () => {
      if (program.hasExited()) throw new Error(program.output());
      return program.output().includes(text);
    },
    text,
    LIMIT_MS,
  );

async function start(name: string, env: Record<string, string>): Promise<Program> {
  const program = project.start([`dist/${name}.js`], {
    REDIS_URL: redis.url,
    DATABASE_URL: postgres.url,
    ...env,
  });
  running.push(program);
  await printed(program, 'ready');
  return program;
}

beforeAll(async () => {
  [redis, postgres, library] = await Promise.all([
    RedisServer.start(),
    PostgresServer.start(),
    CompiledLibrary.make(),
  ]);
  const worker = String(project.files.get('src/contacts.module.ts'))
    .replace(/await sleep.*your work/, WORK)
    .replace('concurrency: 3', 'concurrency: 3, lockDuration: 4000, stalledInterval: 1000');
  project.write(
    'src/probed.ts',
    `import { Redis } from 'ioredis';\nconst store = new Redis(process.env.REDIS_URL);\n${worker}`,
  );
  project.write(
    'src/worker.ts',
    mainOf(
      `import { redis } from 'nestjs-interlock/redis'; import { ContactsModule } from './probed.js';`,
      `LockModule.forRoot({ prefix: 'shop', ttl: '5s', backend: redis(process.env.LOCKS_URL) }), ContactsModule`,
    ),
  );
  project.write(
    'src/counter.ts',
    mainOf(
      `import { DataSource } from 'typeorm'; import { DatabaseModule } from './database.module.js';`,
      'DatabaseModule',
      COUNT,
    ),
  );
  project.write('src/migrations/counter.ts', MIGRATION);
  project.install(library);
  await project.build();
}, 180_000);

afterEach(async () => {
  for (const program of running) program.kill('SIGKILL');
  await Promise.all(running.splice(0).map(({ exitCode }) => exitCode));
});

afterAll(async () => {
  await project.remove();
  await Promise.all([redis.stop(), postgres.stop(), library[Symbol.asyncDispose]()]);
});

describe('one BullMQ job per user', () => {
  let lockServer: RedisServer;
  let queue: Queue;
  let workers: Program[];
  const add = (user: string, count: number): Promise<unknown> =>
    queue.addBulk(Array.from({ length: count }, () => ({ name: 'import', data: { user } })));
  const completed = (count: number): Promise<unknown> =>
    until(async () => (await queue.getCompletedCount()) === count, `${count} jobs complete`, LIMIT_MS);

  beforeEach(async () => {
    await redis.call('FLUSHALL');
    lockServer = await RedisServer.start();
    queue = new Queue('contacts', { connection: { url: redis.url } });
    workers = await Promise.all([1, 2].map(() => start('worker', { LOCKS_URL: lockServer.url })));
  }, 120_000);
  afterEach(() => Promise.all([queue.close(), lockServer.stop()]));

  test('completes every job without overlap or a warning, and retries one that throws', async () => {
    await queue.add('throw', { user: 'ada' }, { attempts: 2 });
    await Promise.all([add('ada', 9), add('bob', 9)]);

    await completed(19);
    expect(await redis.call('MGET', 'overlaps', 'runs:1', 'runs:19')).toEqual([null, '2', '1']);
    expect(workers.map((worker) => worker.output()).join()).not.toMatch(/WARN|ERROR/);
  });

  test("serves other users behind one user's backlog, and that user after a crash", async () => {
    const holder = (): Program | undefined => workers.find((worker) => worker.output().includes('hanging'));
    await queue.add('hang', { user: 'ada' });
    await until(() => holder() !== undefined, 'the first job runs', LIMIT_MS);
    await add('ada', 9);
    await add('bob', 1);
    await completed(1);
    expect((await queue.getCompleted()).map(({ data }): unknown => data)).toEqual([{ user: 'bob' }]);

    holder()?.kill('SIGKILL');
    await completed(11);
    expect(await redis.call('GET', 'overlaps')).toBeNull();
  });

  test('postpones a job while the lock server is unresponsive', async () => {
    lockServer.freeze();
    await add('ada', 1);
    await until(
      async () => Number((await queue.getJob('1'))?.attemptsStarted) > 1,
      'a second attempt',
      LIMIT_MS,
    );
    expect(await redis.call('GET', 'runs:1')).toBeNull();

    lockServer.thaw();
    await completed(1);
  });
});

test("instances that start together on an empty database run TypeORM's migrations once", async () => {
  await postgres.query('CREATE DATABASE empty');
  const env = { TTL: '5s', DATABASE_URL: postgres.urlOf('postgres', 'empty') };
  const programs = await Promise.all([1, 2, 3].map(() => start('counter', env)));
  await Promise.all(programs.map((program) => printed(program, 'counted')));
  expect(programs.map((program) => program.output()).join()).not.toMatch(/WARN|ERROR/);
});

test("locks on TypeORM's pool exclude instances, outlast a crash and are released at shutdown", async () => {
  const first = await start('counter', { TTL: '5s' });
  await printed(first, 'holding');
  const others = await Promise.all([1, 2].map(() => start('counter', { TTL: '1h' })));
  await Promise.all(others.map((program) => printed(program, 'counted')));
  const holders = (): Program[] => others.filter((program) => program.output().includes('holding'));
  expect(await postgres.query('SELECT n FROM counter')).toEqual([{ n: 60 }]);
  expect(
    await postgres.query(`SELECT DISTINCT schemaname FROM pg_tables WHERE tablename LIKE 'interlock%'`),
  ).toEqual([{ schemaname: 'locks' }]);
  expect(holders()).toEqual([]);

  first.kill('SIGKILL');
  await until(() => holders().length === 1, 'the lease expires', LIMIT_MS);
  holders()[0]?.kill('SIGTERM');
  await until(() => holders().length === 2, 'the lock is released', LIMIT_MS);
});
