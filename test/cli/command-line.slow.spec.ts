import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import pg from 'pg';
import { inTime } from './in-time.js';
import { IS_SAMPLED } from '../support/variants.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { mongodb } from '../../lib/backends/mongodb/index.js';
import { mysql } from '../../lib/backends/mysql/index.js';
import { postgres } from '../../lib/backends/postgres/index.js';
import { publicPostgres } from '../support/backends/public-postgres.js';
import { redis } from '../../lib/backends/redis/index.js';
import { runCommandLine } from '../../lib/cli/run.js';
import type { Duration } from '../../lib/common/input/duration.js';
import { Locks } from '../../lib/core/locks.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { leaveStaleReplicationSlot } from '../support/servers/stale-replication-slot.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisClusterTopology } from '../support/servers/redis-cluster.js';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { RedisSentinelTopology } from '../support/servers/redis-sentinel.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const root = join(import.meta.dirname, '../..');

let library: CompiledLibrary;
beforeAll(async () => {
  library = await CompiledLibrary.make();
});
afterAll(() => library[Symbol.asyncDispose]());

interface Run {
  readonly code: number | null;
  readonly output: string;
  readonly notes: string;
}

interface Settings {
  readonly input?: string;
  readonly environment?: Record<string, string>;
}

/** Adds the flag that only PostgreSQL requires, so that one test serves every backend. */
function withSchema(args: readonly string[]): readonly string[] {
  return args.some((arg) => arg.startsWith('postgres://')) ? ['--schema', 'public', ...args] : args;
}

/** Runs the CLI in a child process, for long-running commands. */
class Running {
  heard = '';
  readonly end: Promise<Run>;
  private readonly child: ChildProcessWithoutNullStreams;

  constructor(args: readonly string[], { input, environment }: Settings = {}) {
    const command = [library.pathOf('lib/cli/main'), ...withSchema(args)];
    const child = spawn(process.execPath, command, {
      cwd: root,
      env: { ...process.env, INTERLOCK_PREFIX: 'interlock', ...environment },
    });
    this.child = child;
    child.stdin.on('error', () => undefined);
    child.stdin.end(input);
    child.stdout.on('data', (bytes: Buffer) => (this.heard += bytes.toString()));
    this.end = Promise.all([text(child.stderr), once(child, 'close')]).then(([notes]) => ({
      code: child.exitCode,
      output: this.heard,
      notes,
    }));
  }

  /** Waits for the expected output. */
  says(what: string): Promise<void> {
    return until(() => this.heard.includes(what), `it says ${what}`);
  }

  interrupt(): void {
    this.child.kill('SIGINT');
  }
}

function run(args: readonly string[], settings?: Settings): Promise<Run> {
  return new Running(args, settings).end;
}

/** Runs the CLI in this process, which is ten times faster. */
async function runHere(
  args: readonly string[],
  { input = '', environment = {} }: Settings = {},
): Promise<Run> {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const code = await runCommandLine(withSchema(args), {
    input: Readable.from([input]),
    output,
    notes,
    environment: { INTERLOCK_PREFIX: 'interlock', ...environment },
  });
  output.end();
  notes.end();
  return inTime({ code, output: await text(output), notes: await text(notes) });
}

interface World {
  readonly url: string;
  readonly backend: () => LockBackend;
  stop(): Promise<void>;
}

/** Supports only exclusive locks, so it has a separate test. */
const REDLOCK = 'redis+redlock';

const worlds: [string, () => Promise<World>][] = [
  [
    'redis',
    async () => {
      const server = await RedisServer.start();
      return { url: server.url, backend: () => redis(server.url), stop: () => server.stop() };
    },
  ],
  [
    'redis+sentinel',
    async () => {
      const world = await RedisSentinelTopology.start();
      await world.setAutomaticFailover(false);
      const { sentinels, name } = world;
      const hosts = sentinels.map(({ host, port }) => `${host}:${port}`).join(',');
      return {
        url: `redis+sentinel://${hosts}/${name}`,
        backend: () => redis({ sentinels, name }),
        stop: () => world.stop(),
      };
    },
  ],
  [
    'redis+cluster',
    async () => {
      const world = await RedisClusterTopology.start('--cluster-node-timeout', '5000');
      const hosts = world.nodes.slice(0, 2).map(({ host, port }) => `${host}:${port}`);
      return {
        url: `redis+cluster://${hosts.join(',')}`,
        backend: () => redis({ cluster: world.nodes }),
        stop: () => world.stop(),
      };
    },
  ],
  [
    REDLOCK,
    async () => {
      const quorum = await RedisQuorum.start(3);
      const hosts = quorum.servers.map(({ address }) => address);
      return {
        url: `redis+redlock://${hosts.join(',')}`,
        backend: () => quorum.backend(),
        stop: () => quorum.stop(),
      };
    },
  ],
  [
    'postgres',
    async () => {
      const server = await PostgresServer.start();
      return {
        url: server.url,
        backend: () => postgres(server.url, { schema: 'public' }),
        stop: () => server.stop(),
      };
    },
  ],
  [
    'mysql',
    async () => {
      const server = await MariadbServer.start();
      return { url: server.url, backend: () => mysql(server.url), stop: () => server.stop() };
    },
  ],
  [
    'mongodb',
    async () => {
      const server = await MongodbServer.startReplicated();
      return { url: server.url, backend: () => mongodb(server.url), stop: () => server.stop() };
    },
  ],
];

/** The servers start concurrently, and each is awaited on first use. */
const opened = new Map<string, Promise<World>>();
beforeAll(() => {
  for (const [name, open] of worlds) {
    const opening = open();
    opening.catch(() => undefined);
    opened.set(name, opening);
  }
});
afterAll(async () => {
  await Promise.all([...opened.values()].map(async (world) => (await world).stop()));
});

async function worldOf(name: string): Promise<World> {
  const world = await opened.get(name);
  if (!world) throw new Error(`no world has the name ${name}`);
  return world;
}

/** A sampled run has one Redis topology and one SQL database here, and runs `doctor` on all. */
const OMITTED = IS_SAMPLED ? [REDLOCK, 'redis', 'redis+sentinel', 'mysql'] : [REDLOCK];

describe.each(worlds.filter(([name]) => !OMITTED.includes(name)))('the command line on %s', (name) => {
  let world: World;
  let holder: Locks;
  let waiter: Locks;

  beforeAll(async () => {
    world = await worldOf(name);
  });

  /** web-1 holds `seat:12` and web-2 waits for it; two of the three permits of `report:today` are in use. */
  const occupy = async (ttl: Duration = '30s'): Promise<void> => {
    holder = new Locks(world.backend(), { identity: 'web-1', prefix: 'shop', ttl, callTimeout: '10s' });
    waiter = new Locks(world.backend(), { identity: 'web-2', prefix: 'shop', callTimeout: '10s' });
    await holder.acquire('seat:12');
    await holder.acquire('report:today', { permits: 3, take: 2 });
    void waiter.acquire('seat:12', { wait: '1m' }).catch(() => undefined);
    // the previous test's waiters count for some seconds more if their withdrawal timed out
    await until(async () => {
      const { waiting, waitingCallers = waiting } = (await holder.inspect('seat:12')) ?? {};
      return waiting === 1 && waitingCallers === 1;
    }, 'only web-2 waits');
  };
  afterEach(async () => {
    await waiter?.stop();
    await holder?.stop();
  });

  const ownerOf = async (key: string): Promise<string | undefined> =>
    (await holder.inspect(key))?.holders[0]?.owner;

  const complete = (args: string): string[] => [...args.split(' '), '--url', world.url, '--prefix', 'shop'];
  const start = (args: string, settings?: Settings): Running => new Running(complete(args), settings);
  const call = (args: string, settings?: Settings): Promise<Run> => runHere(complete(args), settings);

  it('lists held locks as a table and as JSON', async () => {
    await occupy();
    for (let n = 0; n < 5; n++) void waiter.acquire('seat:12', { wait: '1m' }).catch(() => undefined);
    let people: Run | undefined;
    await until(async () => {
      people = await call('ls');
      return people.output.match(/ renews /g)?.length === 2 && / renews +6 /.test(people.output);
    }, 'the holders and the waiting callers are reported');
    const [programs, some, none] = await Promise.all(
      ['ls --json', 'ls seat:* --json', 'ls nothing'].map((args) => call(args)),
    );
    const details = [
      expect.stringMatching(/^\d+ m?s$/),
      expect.stringContaining('command-line.slow.spec.ts:'),
    ];
    expect(people).toMatchObject({ code: 0, notes: '' });
    expect(people!.output.split('\n').map((line) => line.split(/ {2,}/))).toEqual([
      ['KEY', 'MODE', 'HELD BY', 'FENCE', 'EXPIRES IN', 'WAITING', 'HELD FOR', 'METHOD'],
      ['report:today', '2 of 3 permits', 'web-1', expect.stringMatching(/^\d+$/), 'renews', '0', ...details],
      ['seat:12', 'exclusive', 'web-1', expect.stringMatching(/^\d+$/), 'renews', '6', ...details],
      [''],
    ]);
    expect(JSON.parse(programs!.output)).toEqual([
      expect.objectContaining({ key: 'report:today', mode: 'permits', of: 3, waiting: 0 }),
      expect.objectContaining({
        key: 'seat:12',
        mode: 'exclusive',
        holders: [expect.objectContaining({ fence: expect.stringMatching(/^\d+$/) })],
        waiting: expect.any(Number),
      }),
    ]);
    expect(JSON.parse(some!.output)).toHaveLength(1);
    expect(none).toMatchObject({
      code: 0,
      output: 'No locks starting with "nothing" have holders or waiters under the prefix "shop".\n',
    });
    await waiter.stop();
    await holder.forceRelease('seat:12');
    await holder.forceRelease('report:today');
    expect(await call('ls')).toMatchObject({
      code: 0,
      output: 'No locks have holders or waiters under the prefix "shop".\n',
    });
  });

  it('inspects a held key and a free key', async () => {
    await occupy();
    const [people, programs, free] = await Promise.all(
      ['inspect seat:12', 'inspect seat:12 --json', 'inspect seat:13'].map((args) => call(args)),
    );
    expect(people!.output).toMatch(
      /^seat:12 {2}exclusive {2}1 waiting (process|caller)\nHELD BY.*\nweb-1 +held +1 +\d+ +(\d+ s|renews) +web-1~/,
    );
    expect(JSON.parse(programs!.output)).toMatchObject({ key: 'seat:12', waiting: 1 });
    expect([people!.code, programs!.code, free]).toEqual([
      0,
      0,
      { code: 1, output: '"seat:13" has no holders or waiters under the prefix "shop".\n', notes: '' },
    ]);
  });

  it('releases a key only after confirmation, and notifies its holder', async () => {
    // without a notification, the holder detects the loss at its next renewal
    await occupy('15s');
    const lost: string[] = [];
    holder.events$.subscribe((event) => event.type === 'lost' && lost.push(event.key));
    const refusals = await Promise.all(
      ['n\n', '', 'yes please\n'].map((input) => call('release seat:12', { input })),
    );
    for (const { code, output, notes } of refusals) {
      expect([code, output]).toEqual([1, 'Nothing was released.\n']);
      expect(notes).toMatch(/web-1~.*\nForce-release this lock\?.*\[y\/N\]/s);
    }
    expect(refusals.map(({ notes }) => notes.includes('pass --yes'))).toEqual([false, true, false]);
    expect(await ownerOf('seat:12')).toMatch(/^web-1~/);
    expect(inTime(await start('release seat:12', { input: 'y\n' }).end)).toMatchObject({
      code: 0,
      output: '"seat:12" was released.\n',
    });
    expect(await call('release report:today --yes --json')).toEqual({
      code: 0,
      output: '{"key":"report:today","released":true}\n',
      notes: '',
    });
    expect(await call('release report:today --yes')).toMatchObject({
      code: 1,
      output: '"report:today" is not held under the prefix "shop".\n',
    });
    await until(async () => (await ownerOf('seat:12'))?.startsWith('web-2~') === true, 'web-2 has it');
    await until(() => lost.length >= 2, 'both losses are reported');
    expect(lost.sort()).toEqual(['report:today', 'seat:12']);
  });

  it('checks server health, locking and handoff', async () => {
    holder = new Locks(world.backend(), { prefix: 'shop' });
    await holder.start();
    const people = await call('doctor');
    const programs = await call('doctor --json');
    expect(people).toMatchObject({ code: 0, notes: '' });
    expect(people.output).toMatch(/^✔ connected to \w+/m);
    expect(people.output).toMatch(/^✔ .*127\.0\.0\.1:\d+.* {2}primary {2}\d+/m);
    expect(people.output).toMatch(/^✔ acquired and released a lock, fencing token \d+/m);
    expect(people.output).toMatch(/^✔ handed a lock to a waiter/m);
    const { well, findings } = JSON.parse(programs.output) as {
      well: boolean;
      findings: { result: string }[];
    };
    expect(well).toBe(true);
    expect(findings.every(({ result }) => result === 'well')).toBe(true);
    for await (const { key } of holder.list()) expect(key).not.toMatch(/^doctor/);
  });

  it('watches changes until interrupted or timed out', async () => {
    await occupy();
    const watching = start('watch seat: --json --interval 50ms');
    await watching.says('web-1');
    await holder.forceRelease('seat:12');
    await watching.says('web-2');
    await waiter.stop();
    await watching.says('"holders":[],"waiting":0');
    watching.interrupt();
    const { code, output } = await watching.end;
    const lines = output
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as { key: string; holders: { by: string }[]; waiting: number });
    expect(code).toBe(0);
    expect(lines.every(({ key }) => key === 'seat:12')).toBe(true);
    const told = lines.map(({ holders, waiting }) => `${holders.map(({ by }) => by).join()} ${waiting}`);
    expect([told.at(0), told.at(-1)]).toEqual(['web-1 1', ' 0']);
    expect(told).toContain('web-2 0');
    expect(await call('watch report --for 10ms')).toMatchObject({
      code: 0,
      output: expect.stringMatching(
        /^[\d:.]+ {2}report:today {2}2 of 3 permits {2}held by web-1 \(fence \d+\)\n$/,
      ),
    });
  });
});

it('the command line lists, inspects and releases Redlock locks', async () => {
  const { url, backend } = await worldOf(REDLOCK);
  const holder = new Locks(backend(), { identity: 'web-1', prefix: 'shop' });
  const lease = await holder.acquire('seat:12');
  const call = (...args: string[]): Promise<Run> => runHere([...args, '--url', url, '--prefix', 'shop']);
  expect((await call('ls')).output).toMatch(/^seat:12 +exclusive +web-1 +\d+ +\d+ s +0$/m);
  expect((await call('inspect', 'seat:12')).output).toMatch(/^web-1 +held +1 +\d+ +\d+ s +web-1~/m);
  expect(await call('release', 'seat:12', '--yes')).toMatchObject({ code: 0 });
  await until(() => lease.signal.aborted, 'the holder is told');
  await holder.stop();
});

describe.each<['postgres' | 'mysql', (url: string, settings: { name: string }) => LockBackend]>([
  ['postgres', publicPostgres],
  ['mysql', mysql],
])('the command line on %s with custom table names', (database, backendAt) => {
  it('finds the locks and creates no tables', async () => {
    const { url } = await worldOf(database);
    const holder = new Locks(backendAt(url, { name: 'till' }), { prefix: 'interlock', identity: 'web-1' });
    await holder.acquire('seat:12');
    const found = await runHere(['ls', '--url', url, '--name', 'till']);
    expect(found).toMatchObject({ code: 0, output: expect.stringMatching(/^seat:12 +exclusive +web-1/m) });
    for (const command of ['ls', 'doctor', 'ls']) {
      const { code, output, notes } = await runHere([command, '--url', url, '--name', 'elsewhere']);
      expect([code, output + notes]).toEqual([1, expect.stringMatching(/the lock tables are missing/)]);
    }
    await holder.stop();
  });

  it('prints the SQL for missing objects', async () => {
    const { url } = await worldOf(database);
    const missing = async (): Promise<string> =>
      (await runHere(['sql', database, '--url', url, '--name', 'late'])).output.trim();
    expect(await missing()).toContain('CREATE TABLE IF NOT EXISTS');
    const backend = backendAt(url, { name: 'late' });
    const locks = new Locks(backend, { prefix: 'interlock' });
    await locks.start();
    // feature tables are created on first use
    const rest = await missing();
    for (const part of ['jobs', 'schedule_v1', 'cell_v1', 'signal_ear_v1', 'queue_v1'])
      expect(rest).toContain(`late_${part}`);
    expect(rest).not.toContain('late_claim');
    await locks.stop();
  });

  it('prints the full migration', async () => {
    const { code, output } = await runHere(['sql', database, '--schema', 'shop', '--name', 'till']);
    expect(code).toBe(0);
    expect(output).toMatch(/["`]shop["`]\.["`]till_/);
    expect(output).not.toMatch(/interlock_/);
  });
});

describe('doctor on PostgreSQL', () => {
  it('reports a session with an old snapshot, its age and the remedy', async () => {
    await using server = await PostgresServer.start('max_prepared_transactions=2');
    const locks = new Locks(postgres(server.url, { schema: 'public' }), { prefix: 'interlock' });
    await locks.start();
    await locks.stop();
    const warnings = async (): Promise<readonly string[]> => {
      const { code, output } = await runHere(['doctor', '--url', server.url]);
      expect(code).toBe(0);
      return output.split('\n').filter((line) => line.startsWith('!'));
    };
    const pass = (): Promise<unknown> =>
      server.query('DO $$ BEGIN FOR n IN 1..1100 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$');
    const reader = new pg.Client({ connectionString: server.url, application_name: 'report' });
    await reader.connect();
    await reader.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
    expect(await warnings()).toEqual([]);
    await pass();
    expect(await warnings()).toEqual([
      expect.stringMatching(
        /^! process \d+ \(postgres, report\) has a transaction open since \d{4}-.*: this makes the server retain .*; end it: SELECT pg_terminate_backend\(\d+\)$/,
      ),
    ]);
    await reader.end();
    await server.query(`BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'forgotten'`);
    await pass();
    expect(await warnings()).toEqual([expect.stringContaining(`ROLLBACK PREPARED 'forgotten'`)]);
    await server.query(`ROLLBACK PREPARED 'forgotten'`);
    await leaveStaleReplicationSlot(server);
    await pass();
    expect(await warnings()).toEqual([
      expect.stringMatching(
        /^! the replication slot "gone" is not used: .*pg_drop_replication_slot\('gone'\)/,
      ),
    ]);
    await server.query(`SELECT pg_drop_replication_slot('gone')`);
    expect(await warnings()).toEqual([]);
  });
});

describe('the command line', () => {
  it.each<[string, RegExp]>([
    ['', /^Missing command\./],
    ['steal k', /^Unknown command "steal"; valid commands: ls, inspect, release, watch, jobs, .*, sql\./],
    ['inspect --url redis://localhost', /^inspect needs a KEY\./],
    ['inspect a b --url redis://localhost', /^inspect takes one KEY, not several\./],
    ['doctor k --url redis://localhost', /^doctor takes no arguments\./],
    ['ls', /^Missing server URL: pass --url redis:\/\/localhost:6379, or set INTERLOCK_URL\./],
    ['ls --url consul://secret@localhost', /^Unsupported URL scheme "consul:"; supported schemes: redis, /],
    ['ls --url memory:', /^In-memory locks are only visible inside their own process\./],
    ['ls --url redis+sentinel://localhost:26379', /^The URL has no primary name/],
    ['ls s*t --url redis://localhost', /^ls takes a key prefix, .* not a pattern like "s\*t"\./],
    ['ls --prefix a:b --url redis://localhost', /^--prefix is "a:b"; use 1 to 64 letters/],
    ['ls --name No --url postgres://localhost/db', /^--name is "No"; use 1 to 40 lowercase letters/],
    ['watch --interval soon --url redis://localhost', /^--interval is "soon"/],
    [
      'ls --schema a --url redis://localhost',
      /^--schema applies only to SQL databases; on Redis, use --prefix to select/,
    ],
    [
      'ls --name a --url zookeeper://localhost',
      /^--name applies only to SQL databases; on ZooKeeper, use --prefix to select/,
    ],
    [
      'ls --name a --url mongodb://localhost/db',
      /^--name applies only to SQL databases; on MongoDB, use --database and --collection to/,
    ],
    [
      'ls --collection a --url redis://localhost',
      /^--collection applies only to MongoDB; on Redis, use --prefix to/,
    ],
    [
      'sql postgres --database a',
      /^--database applies only to MongoDB; on SQL databases, use --schema and --name to/,
    ],
    ['sql oracle', /^SQL is available for postgres.*, not for "oracle"\./],
  ])('explains what is wrong with %j', async (args, message) => {
    const { code, output, notes } = await runHere(args === '' ? [] : args.split(' '));
    expect(notes).toMatch(message);
    expect(notes).toContain('Try: nestjs-interlock --help');
    expect(notes).not.toContain('secret');
    expect([code, output]).toEqual([2, '']);
  });

  it('exits with the usage error code', async () => {
    const ended = await run(['ls', '--speed', '3']);
    expect(ended).toEqual({ code: 2, output: '', notes: expect.stringMatching(/^Unknown option '--speed'/) });
  });

  it('reports an unreachable server', async () => {
    // a port reserved by this test, with no lock server
    const silent = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(silent, 'listening');
    const url = `redis://127.0.0.1:${(silent.address() as AddressInfo).port}`;
    const nobody = await run(['ls', '--url', url]);
    expect(nobody).toMatchObject({
      code: 1,
      output: '',
      notes: expect.stringMatching(/cannot be reached \(.+\): start it, or correct --url\.$/m),
    });
    const ill = await runHere(['doctor', '--json', '--url', url]);
    silent.close();
    expect(ill.code).toBe(1);
    expect(JSON.parse(ill.output)).toMatchObject({
      well: false,
      findings: [{ check: 'start', result: 'wrong' }],
    });
  });

  it('prints the migration for each URL scheme without a server', async () => {
    const sql = async (database: string): Promise<string> => {
      const { code, output } = await runHere(['sql', database, '--schema', 'locks']);
      expect(code).toBe(0);
      return output;
    };
    const postgresSql = await sql('postgres');
    const mysqlSql = await sql('mysql');
    expect(postgresSql).toMatch(/^CREATE TABLE IF NOT EXISTS/m);
    expect([await sql('postgresql'), await sql('mariadb')]).toEqual([postgresSql, mysqlSql]);
  });

  it('prints its help and version', async () => {
    const [usage, ...others] = await Promise.all(
      ['--help', '-h', 'help', 'ls --help', 'help ls'].map((args) => runHere(args.split(' '))),
    );
    expect(usage).toMatchObject({ code: 0, notes: '', output: expect.stringMatching(/^nestjs-interlock </) });
    expect(others).toEqual(others.map(() => usage));
    const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
    for (const flag of ['--version', '-v'])
      expect(await runHere([flag])).toEqual({ code: 0, notes: '', output: `${version}\n` });
  });

  it('escapes control characters in keys, and widens only the row of a long key', async () => {
    await using server = await RedisServer.start();
    const call = (...args: string[]): Promise<Run> => runHere([...args, '--url', server.url]);
    const holder = new Locks(redis(server.url), { prefix: 'interlock', identity: 'web-1' });
    const long = `order:${'x'.repeat(150)}`;
    for (const key of ['seat:12', long]) await holder.acquire(key);
    // written by another program
    await server.call('SET', '{interlock:\x1b[31mred\nkey\x9b}', 'web-1~n-9|60000|9', 'PX', 60_000);
    const { output } = await call('ls');
    const rows = output.trimEnd().split('\n');
    expect(rows).toHaveLength(4);
    expect(rows.join()).toContain('\\u001b[31mred\\nkey\\u009b  exclusive');
    expect(rows.find((row) => row.startsWith('order'))).toContain(`${long}  exclusive`);
    expect(rows.find((row) => row.startsWith('seat'))!.length).toBeLessThan(120);
    const steered = ['\x1b[31mred\nkey\x9b', 'free\x1b[2J'];
    const told = await Promise.all([
      ...steered.map((key) => call('inspect', key)),
      ...steered.map((key) => call('inspect', key, '--json')),
      ...steered.map((key) => call('release', key, '--yes')),
      call('watch', '--for', '10ms'),
      call('ls', '\x1b[2J'),
      call('\x1b[2J'),
    ]);
    for (const { output: text, notes } of told) expect(text + notes).not.toMatch(/(?!\n)\p{Cc}/u);
    await holder.stop();
  });

  it('names a deadlock, and releases only the holder with the given fence', async () => {
    const { url, backend } = await worldOf('redis');
    const call = (args: string): Promise<Run> =>
      runHere([...args.split(' '), '--url', url, '--prefix', 'bank']);
    expect(await call('contention')).toMatchObject({
      code: 0,
      output: expect.stringContaining('No lock is stuck'),
    });
    const [one, two] = ['web-1', 'web-2'].map(
      (identity) => new Locks(backend(), { identity, prefix: 'bank', wait: '1m' }),
    );
    let inside = 0;
    const transfer = (locks: Locks, from: string, to: string): Promise<boolean> =>
      locks.using(from, async (lease) => {
        inside++;
        await until(() => inside === 2, 'both hold a key');
        return locks.using(to, () => lease.release());
      });
    const transfers = Promise.all([transfer(one!, 'a', 'b'), transfer(two!, 'b', 'a')]);
    transfers.catch(() => undefined);
    await until(
      async () => (await call('contention')).code === 1,
      'the deadlock is reported',
      undefined,
      200,
    );
    const deadlock =
      /^Deadlock: "a" \(fence (\d+)\) is held by .*spec\.ts.* on web-1 .*waiting for "b".* on web-2 /m;
    for (const args of ['contention', 'ls']) expect((await call(args)).output).toMatch(deadlock);
    const fence = BigInt(deadlock.exec((await call('inspect a')).output)?.[1] ?? 'none');
    expect(await call(`release a --yes --fence ${fence - 1n}`)).toMatchObject({ code: 1 });
    expect(await call('release a --yes --fence abc')).toMatchObject({ code: 2 });
    expect(await call(`release a --yes --fence ${fence}`)).toMatchObject({ code: 0 });
    expect(await transfers).toEqual([false, true]);
    await Promise.all([one!.stop(), two!.stop()]);
  });

  it('spares a holder that acquires the key while the operator reads the question', async () => {
    const { url, backend } = await worldOf('redis');
    const holder = new Locks(backend(), { prefix: 'slow' });
    const slow = await holder.acquire('k');
    const [input, output, notes] = [new PassThrough(), new PassThrough(), new PassThrough()];
    const args = ['release', 'k', '--url', url, '--prefix', 'slow'];
    const code = runCommandLine(args, {
      input,
      output,
      notes,
      environment: { INTERLOCK_PREFIX: 'interlock' },
    });
    await once(notes, 'data');
    await slow.release();
    const healthy = await holder.acquire('k');
    input.end('y\n');
    expect([await code, await healthy.release()]).toEqual([1, true]);
    await holder.stop();
  });

  it('matches the output in the docs', async () => {
    const { url, backend } = await worldOf('redis');
    const holder = new Locks(backend(), { prefix: 'interlock', identity: 'web-1' });
    const waiter = new Locks(backend(), { prefix: 'interlock', identity: 'web-2' });
    await holder.acquire('seat:12');
    await holder.acquire('report:today', { permits: 3, take: 2 });
    const waits = waiter.acquire('seat:12', { wait: '1m' }).catch(() => undefined);
    await until(async () => (await holder.inspect('seat:12'))?.waiting === 1, 'web-2 waits');
    const operator = new Locks(backend(), { prefix: 'interlock' });
    const isReported = async (): Promise<boolean> =>
      (await operator.inspect('report:today'))?.holders[0]?.details !== undefined &&
      (await operator.inspect('seat:12'))?.waitingCallers === 1;
    await until(isReported, 'both instances have reported');
    await operator.stop();
    let seen = '';
    for (const args of ['ls', 'inspect seat:12', 'doctor', 'watch --for 100ms', 'release seat:12 --yes']) {
      const { output, notes } = inTime(await run(args.split(' '), { environment: { INTERLOCK_URL: url } }));
      seen += `$ npx nestjs-interlock ${args}\n${notes}${output}\n`;
    }
    await waits;
    await waiter.stop();
    await holder.stop();
    expect(withoutNumbers(shownInDocs())).toEqual(
      withoutNumbers(seen.replace(/(\S+ \()?command-line\.slow\.spec\.ts:\d+\)?/g, 'Seats.sell')),
    );
  });

  it('prints the findings of doctor for each backend', async () => {
    const others = worlds.map(([name]) => name).filter((name) => name !== 'redis');
    const seen: string[] = [];
    for (const name of others) {
      const { url, backend } = await worldOf(name);
      const application = new Locks(backend(), { prefix: 'interlock' });
      await application.start(); // creates the tables
      await application.stop();
      const { output, notes } = await runHere(['doctor', '--url', url]);
      seen.push(`$ npx nestjs-interlock doctor --url ${url}\n${notes}${output}\n`);
    }
    const expected = readFileSync(join(import.meta.dirname, 'doctor-output.txt'), 'utf8');
    expect(withoutNumbers(expected)).toEqual(withoutNumbers(seen.join('')));
  });
});

/** Returns the transcript in the docs. */
function shownInDocs(): string {
  const page = readFileSync(join(root, 'docs/reference/command-line.md'), 'utf8');
  return /```console\n(.*?)```/s.exec(page)?.[1] ?? '';
}

/** Normalizes numbers, versions, owners, column widths and the order of `watch` lines. */
function withoutNumbers(transcript: string): string[] {
  return transcript
    .replace(/~[\w-]+/g, '~#')
    .replace(/(?<=  (primary|replica|sentinel)  )\S+/g, '#')
    .replace(/\d+([.:]\d+)*/g, '#')
    .replace(/# m?s/g, '#')
    .replace(/ +/g, ' ')
    .trim()
    .split('\n')
    .sort();
}
