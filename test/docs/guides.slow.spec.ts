/** Pastes the main example of every guide into one project, runs two instances, and checks what the guides promise. */
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { LockService, memory, type Lease } from 'nestjs-interlock';
import pg from 'pg';
import { WebSocketServer } from 'ws';
import { freePort } from '../support/network/ports.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until, untilReady } from '../support/until.js';
import { GuideProject, type Program } from './guide-project.js';
import { importCode } from './import-snippet.js';
import { blocksOf, guides, root, sectionOf, textOf } from './pages.js';

interface Instance extends Program {
  readonly url: string;
  readonly metricsUrl: string;
}

interface OrderTable {
  read(id: number, lease: Lease): Promise<string>;
  write(id: number, state: string, lease: Lease): Promise<void>;
}

const SETUP = 'docs/guides/getting-started.md';
const START_LIMIT_MS = 180_000;
/** The modules whose failure the guides show, by file name. */
const RACING_MODULES = /(webhooks|checkout|stock)\.module/;
/** Leaves the library to Node.js, like an installed package, and allows for a busy machine. */
const VITEST_CONFIG = `export default {
  test: { server: { deps: { external: [/library-/] } }, isolate: false, maxWorkers: 1, testTimeout: 60_000, hookTimeout: 60_000 },
};`;

/** The entry point that `nest new` generates, which the guides leave as it is. */
const MAIN = `import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.module.js';

const app = await NestFactory.create(AppModule);
await app.listen(process.env.PORT ?? 3000);`;

const project = new GuideProject([SETUP, ...guides()]);
let library: CompiledLibrary;
let redis: RedisServer;
let postgres: PostgresServer;
let feed: WebSocketServer;
let env: Record<string, string>;
let instances: readonly [Instance, Instance];

/** Adds the modules of these files to the `imports` of a root module, as the guides say. */
function withModules(rootModule: string, paths: readonly string[]): string {
  const modules = paths.flatMap((path) => {
    const name = /^export class (?!AppModule)(\w+Module) /m.exec(project.files.get(path) ?? '')?.[1];
    return name === undefined ? [] : [{ name, from: path.replace(/^src(.*)ts$/, '.$1js') }];
  });
  const imports = modules.map(({ name, from }) => `import { ${name} } from '${from}';\n`).join('');
  return imports + rootModule.replace('imports: [', `imports: [${modules.map(({ name }) => name).join()},`);
}

function addApplication(name: string, paths: readonly string[], rootModule = ''): void {
  project.write(`src/${name}.app.ts`, withModules(rootModule, paths));
  project.write(`src/${name}.ts`, MAIN.replace('app.module', `${name}.app`));
}

/** Copies a module without this package's decorators, and returns the path of the copy. */
function withoutGuards(path: string): string {
  const copy = path.replace('src/', 'src/unguarded-');
  project.write(copy, project.files.get(path)?.replaceAll(/^ *@(Locked|OncePerKey)\(.*\n/gm, '') ?? '');
  return copy;
}

async function startFeed(port: number): Promise<void> {
  feed = new WebSocketServer({ host: '127.0.0.1', port });
  await once(feed, 'listening');
}

async function stopFeed(): Promise<void> {
  for (const client of feed.clients) client.terminate();
  const closed = once(feed, 'close');
  feed.close();
  await closed;
}

/** Runs the command line on the guides' server and prefix, and returns its output. */
async function cli(...args: string[]): Promise<string> {
  const program = project.start([library.pathOf('lib/cli/main'), ...args, '--prefix', 'shop'], {
    INTERLOCK_URL: redis.url,
  });
  await program.exitCode;
  return program.output();
}

async function startInstance(name: string): Promise<Instance> {
  const [PORT, METRICS_PORT] = [String(await freePort()), String(await freePort())];
  const program = project.start([`dist/${name}.js`], { ...env, PORT, METRICS_PORT });
  const url = `http://127.0.0.1:${PORT}`;
  const isUp = (): Promise<boolean> => {
    if (program.hasExited()) throw new Error(`The application exited:\n${program.output()}`);
    return fetch(url).then(
      () => true,
      () => false,
    );
  };
  await untilReady(isUp, 'the application listens', START_LIMIT_MS, 100);
  return { ...program, url, metricsUrl: `http://127.0.0.1:${METRICS_PORT}/metrics` };
}

const linesOf = (program: Program, start: string): string[] =>
  program
    .output()
    .split('\n')
    .filter((line) => line.startsWith(start));
const allLines = (start: string): string[] => instances.flatMap((instance) => linesOf(instance, start));
const post = async (url: string, form = ''): Promise<number> =>
  (await fetch(url, { method: 'POST', body: new URLSearchParams(form) })).status;
const ascending = (numbers: number[]): number[] => numbers.toSorted((a, b) => a - b);

beforeAll(async () => {
  redis = await RedisServer.start();
  postgres = await PostgresServer.start();
  await startFeed(await freePort());
  const FEED_URL = `ws://127.0.0.1:${feed.options.port}`;
  env = { REDIS_URL: redis.url, DATABASE_URL: postgres.url, FEED_URL, NO_COLOR: '1' };
  for (const sql of blocksOf(textOf('docs/guides/transactions.md'), 'sql')) await postgres.query(sql);
  const paths = [...project.files.keys()];
  const rootModule = project.files.get('src/app.module.ts');
  addApplication('plain', paths, rootModule);
  addApplication('configured', paths, blocksOf(sectionOf(SETUP, 'Async configuration'), 'ts')[0]);
  addApplication(
    'unguarded',
    paths.filter((path) => RACING_MODULES.test(path)).map(withoutGuards),
    rootModule,
  );
  library = await CompiledLibrary.make();
  project.install(library);
  await project.build();
  instances = await Promise.all([startInstance('plain'), startInstance('configured')]);
});

afterAll(async () => {
  await project.remove();
  await Promise.all([stopFeed(), redis.stop(), postgres.stop(), library[Symbol.asyncDispose]()]);
});

test.each([
  ['getting started', 'backups/7'],
  ['locks', 'seats/12'],
])('%s: one request gets the lock and the other a 409', async (_, path) => {
  // Repeated, because a stalled instance may see the request only after the first one has ended.
  await until(async () => {
    const statuses = await Promise.all(instances.map(({ url }) => post(`${url}/${path}`)));
    return ascending(statuses).join() === '201,409';
  }, 'one 201 and one 409');
});

test('without their decorators, the examples fail as the guides say', async () => {
  await postgres.query(`INSERT INTO stock VALUES ('cup', 3)`);
  const unguarded = await startInstance('unguarded');
  const repeat = (times: number, path: string, form?: string): Promise<number[]> =>
    Promise.all(Array.from({ length: times }, () => post(`${unguarded.url}/${path}`, form)));

  expect(await repeat(2, 'checkout/1')).toEqual([201, 201]);
  await repeat(2, 'webhooks/payments', 'id=evt_1');
  await until(() => linesOf(unguarded, 'Payment evt_1').length === 2, 'two payments');
  // Repeated, because the orders may not overlap on a stalled machine.
  await until(async () => {
    await postgres.query(`UPDATE stock SET units = 3 WHERE sku = 'cup'`);
    return (await repeat(5, 'stock/cup')).every((status) => status === 201);
  }, 'five orders for three cups');
  unguarded.kill('SIGKILL');
});

test('webhook: concurrent and later deliveries are handled once', async () => {
  const deliver = (): Promise<number[]> =>
    Promise.all(instances.map(({ url }) => post(`${url}/webhooks/payments`, 'id=evt_9')));

  expect([...(await deliver()), ...(await deliver())]).toEqual([201, 201, 201, 201]);
  await until(() => allLines('Payment evt_9').length > 0, 'the payment is logged');
  expect(allLines('Payment evt_9')).toHaveLength(1);
});

test('BullMQ: all jobs of one user complete', async () => {
  await Promise.all(instances.map(({ url }) => post(`${url}/contacts/ada`)));

  await until(
    () => allLines('Contacts of ada').filter((line) => line.endsWith('ends')).length === 2,
    'both jobs end',
  );
});

test('double click: one request orders, and the other is refused as a duplicate', async () => {
  const clicks = instances.map(async ({ url }) => {
    const response = await fetch(`${url}/checkout/7`, { method: 'POST' });
    return `${response.status} ${await response.text()}`;
  });

  expect((await Promise.all(clicks)).toSorted()).toEqual([
    '201 Ordered cart 7',
    expect.stringMatching(/^409 .*"code":"LOCK_DUPLICATE"/),
  ]);
});

test('token refresh: both instances get the token from one refresh', async () => {
  const syncs = [...instances, ...instances].map(({ url }) => post(`${url}/sync/ada`));

  expect(await Promise.all(syncs)).toEqual([201, 201, 201, 201]);
  await until(() => allLines('Refreshing').length > 0, 'the refresh is logged');
  expect(allLines('Refreshing')).toEqual(['Refreshing the token']);
});

test('Prisma transaction: three mugs are sold three times', async () => {
  const statuses = await Promise.all(
    [...instances, ...instances, instances[0]].map(({ url }) => post(`${url}/stock/mug`)),
  );

  expect(ascending(statuses)).toEqual([201, 201, 201, 400, 400]);
  expect(await postgres.query(`SELECT units FROM stock WHERE sku = 'mug'`)).toEqual([{ units: 0 }]);
});

test('a schedule per customer: each tick is reported once', async () => {
  const [first, second] = instances;
  const subscribe = async (cron: string): Promise<number> =>
    (await fetch(`${first.url}/reports/42`, { method: 'PUT', body: new URLSearchParams({ cron }) })).status;
  expect(await subscribe('*/2 * * * * *')).toBe(200);
  await until(() => allLines('Report for 42').length >= 2, 'two reports');
  for (const { url } of [second, first])
    expect((await fetch(`${url}/reports/42`, { method: 'DELETE' })).status).toBe(200);
  expect(await subscribe('0 10 * * ? *')).toBe(400);

  expect([...new Set(allLines('Report for 42'))]).toEqual(allLines('Report for 42'));
});

test('queues: one instance handles the message', async () => {
  expect(await post(`${instances[0].url}/signups/ada`)).toBe(201);
  await until(() => allLines('Welcome').length > 0, 'a greeting');

  expect(allLines('Welcome')).toEqual(['Welcome, ada']);
});

test('monitoring: the health check passes and the metrics count acquisitions', async () => {
  const [{ url, metricsUrl }] = instances;
  await untilReady(async () => (await fetch(`${url}/health`)).ok, 'a passing health check');

  expect(await (await fetch(metricsUrl)).text()).toContain('interlock_acquisitions_total');
});

test('scripts: a second run is refused, and both exit', async () => {
  const start = (): Program => project.start(['dist/reindex.js'], env);
  const first = start();
  await untilReady(() => first.output() !== '', 'the script starts');
  first.kill('SIGSTOP'); // keeps the lock while the second one starts
  const second = start();
  expect([await second.exitCode, second.output()]).toEqual([1, 'Already running\n']);
  first.kill('SIGCONT');

  expect([await first.exitCode, linesOf(first, 'Reindexing')]).toEqual([0, ['Reindexing']]);
});

test('fencing token: the table rejects the write of a stale holder', async () => {
  const { OrderTable } = await importCode<{ OrderTable: new (pool: pg.Pool) => OrderTable }>(
    'order-table',
    project.files.get('src/order-table.ts') ?? '',
  );
  const pool = new pg.Pool({ connectionString: postgres.url });
  const orders = new OrderTable(pool);
  const locks = new LockService(memory());
  try {
    await pool.query(`INSERT INTO orders VALUES (7, 'new')`);
    const stale = await locks.acquire('order:7');
    await locks.forceRelease('order:7'); // simulates a pause longer than the TTL
    const next = await locks.acquire('order:7');

    expect(await orders.read(7, next)).toBe('new');
    await expect(orders.write(7, 'cancelled', stale)).rejects.toThrow('was not written');
    await orders.write(7, 'shipped', next);
    expect(await orders.read(7, next)).toBe('shipped');
  } finally {
    await Promise.all([locks.stop(), pool.end()]);
  }
});

test('the tests that the guides show pass under Vitest', async () => {
  project.write('vitest.config.mjs', VITEST_CONFIG);
  const vitest = project.start([join(root, 'test/companions/node_modules/vitest/vitest.mjs'), 'run'], env);
  await vitest.exitCode;

  const files = [...project.files.keys()].filter((path) => path.endsWith('.spec.ts'));
  expect(vitest.output()).toContain(`Test Files  ${files.length} passed (${files.length})`);
  expect(await vitest.exitCode).toBe(0);
});

test('nightly job: a trigger leads to three attempts and one alert', async () => {
  await cli('trigger', 'Exports.nightly');
  await until(() => allLines('ALERT Exports').length > 0, 'an alert');

  expect(allLines('ALERT Exports')).toEqual(['ALERT Exports.nightly failed: disk full']);
  expect((await cli('runs', 'Exports.nightly')).match(/disk full/g)).toHaveLength(3);
});

test('stuck lock: the command line and the log name its holder, and the release frees it', async () => {
  const [holding, waiting] = instances;
  const holder = new AbortController();
  const held = fetch(`${holding.url}/pay`, { method: 'POST', signal: holder.signal }).catch(() => undefined);
  const isHeld = async (): Promise<boolean> => String(await redis.call('KEYS', '*invoice:42*')) !== '';
  await until(isHeld, 'the lock is held');
  const [refusal = '', report = ''] = blocksOf(textOf('docs/guides/monitoring.md'), 'text');
  // Three timeouts of 5 s each, as long as the guide waits.
  for (let call = 0; call < 3; call++)
    expect(await (await fetch(`${waiting.url}/pay`, { method: 'POST' })).text()).toBe(refusal.trim());

  const output = await cli('contention');
  const withoutFigures = (text: string): string =>
    text.replace(/ on \S+/, '').replaceAll(/\d+( timeouts?)?/g, 'N');
  expect(withoutFigures(output)).toContain(withoutFigures(report));
  await until(() => /is stuck.*PayController\.pay/.test(waiting.output()), 'the log names the holder');
  const fence = /fence (\d+)/.exec(output)?.[1] ?? '';
  expect(await cli('release', 'invoice:42', '--fence', fence, '--yes')).toBe('"invoice:42" was released.\n');
  holder.abort();
  await held;
});

test('cron jobs: each tick runs on one instance', async () => {
  await until(() => allLines('Sending the invoices of 2').length >= 2, 'two ticks');

  expect([...new Set(allLines('Sending'))]).toEqual(allLines('Sending'));
});

test('sharding: each instance gets four of the eight shards', async () => {
  const owned = (): number[][] =>
    instances.map((instance) => linesOf(instance, 'Relaying').at(-1)?.split(' ').slice(2).map(Number) ?? []);
  await until(() => owned().every((shards) => shards.length === 4), 'four shards on each instance');

  expect(ascending(owned().flat())).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
});

test('WebSocket client: one instance connects, and again after a socket error, a close and an outage', async () => {
  const failures = (): string[] =>
    instances.flatMap(({ output }) => output().match(/Feed\.follow failed.*/g) ?? []);
  const expectDelivery = async (message: string): Promise<void> => {
    await until(() => feed.clients.size > 0, 'a connection');
    for (const client of feed.clients) client.send(message);
    await until(() => allLines(`Received ${message}`).length > 0, 'the message arrives');
    expect(feed.clients.size).toBe(1);
  };
  await expectDelivery('first');

  for (const client of feed.clients) client.send(Buffer.from([0xff]), { binary: false });
  await until(() => failures().length > 0 && feed.clients.size === 0, 'invalid text fails the client');
  await expectDelivery('after the error');

  await stopFeed();
  await until(() => failures().length >= 3, 'a refused connection');
  await startFeed(feed.options.port ?? 0);
  await expectDelivery('after the outage');

  expect(failures().slice(0, 3)).toEqual(
    ['invalid UTF-8', 'The feed closed the connection', 'ECONNREFUSED'].map((cause) =>
      expect.stringContaining(cause),
    ),
  );
});

test('leader election: one instance polls, and the other takes over when it stops', async () => {
  const polls = (instance: Instance): boolean => linesOf(instance, 'Polling').length > 0;
  await until(() => instances.some(polls), 'a leader');
  const [leader, follower] = polls(instances[0]) ? instances : [instances[1], instances[0]];
  expect(polls(follower)).toBe(false);
  leader.kill('SIGTERM');

  await until(() => polls(follower), 'the follower takes over');
});
