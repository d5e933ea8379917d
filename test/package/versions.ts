/**
 * `npm run versions`: acquires and releases a lock on every server with the oldest and newest release of each peer
 * dependency and of ioredis, and on the newest runtimes. Reports failures but exits with 0, because third-party
 * releases can cause them at any time.
 */
import { rmSync } from 'node:fs';
import { cp, mkdtemp, readdir, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root, run, script } from '../../scripts/run.mjs';
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';

const manifest = JSON.parse(await readFile(join(root, 'package.json'), 'utf8')) as {
  dependencies: { ioredis: string };
};

const PROBE_LIMIT_MS = 60_000;
/** The supported major versions of Node.js, installed from npm. */
const NODES = [26];

type Packages = Readonly<Record<string, string>>;

/** The oldest supported version of each. The optional ranges are wider, so that they never block an install. */
const OLDEST: Packages = {
  '@grpc/grpc-js': '1.9.0',
  '@grpc/proto-loader': '0.7.0',
  '@nestjs/common': '10.0.0',
  '@nestjs/core': '10.0.0',
  '@nestjs/schedule': '4.0.0',
  '@nestjs/terminus': '10.0.0',
  '@opentelemetry/api': '1.8.0',
  ioredis: '5.0.0',
  mongodb: '5.0.0',
  mysql2: '3.9.0',
  pg: '8.11.0',
  redis: '5.1.0',
  'reflect-metadata': '0.1.12',
  rxjs: '7.8.0',
};

async function install(folder: string, packages: Packages): Promise<void> {
  const named = Object.entries(packages).map(([name, version]) => `${name}@${version}`);
  // The peer ranges of other packages are not under test.
  const flags = ['--ignore-scripts', '--legacy-peer-deps', '--no-audit', '--no-fund', '--prefer-offline'];
  await run('npm', ['install', ...flags, ...named], { cwd: folder });
}

async function makeProject(folder: string, tarball: string, packages: Packages): Promise<void> {
  await cp(join(root, 'test/package/project'), folder, { recursive: true });
  await writeFile(join(folder, 'package.json'), JSON.stringify({ name: 'versions', private: true }));
  await install(folder, { ...packages, 'nestjs-interlock': `file:${tarball}` });
}

async function runtimesIn(folder: string): Promise<Readonly<Record<string, string>>> {
  const system = `${process.platform}-${process.arch}`;
  const runtimes: Record<string, string> = {};
  for (const line of NODES) {
    const name = `node-${line}`;
    await install(folder, { [name]: `npm:node-${system}@${line}` });
    runtimes[`Node ${line}`] = join(folder, 'node_modules', name, 'bin/node');
  }
  await install(folder, { bun: `npm:@oven/bun-${system}@latest` });
  runtimes['Bun'] = join(folder, 'node_modules/bun/bin/bun');
  return runtimes;
}

await script(async () => {
  await ensure(['redis', 'postgres', 'mariadb', 'mongodb']);
  const scratch = await mkdtemp(join(tmpdir(), 'nestjs-interlock-versions-'));
  process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  await using redis = await RedisServer.start();
  await using postgres = await PostgresServer.start();
  await using mariadb = await MariadbServer.start();
  await using mongodb = await MongodbServer.start();
  const urls = {
    REDIS_URL: redis.url,
    POSTGRES_URL: postgres.url,
    MYSQL_URL: mariadb.url,
    MONGODB_URL: mongodb.url,
  };
  const env = { ...process.env, ...urls };
  const failures: string[] = [];

  const attempt = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    try {
      await work();
      console.log(`works  ${what}`);
    } catch (error) {
      failures.push(what);
      console.log(`FAILS  ${what}\n${String(error).trim().replace(/^/gm, '       ')}`);
    }
  };
  const probe = (folder: string, program: string): Promise<string> =>
    run(program, ['probe.mjs', '--with-clients'], { cwd: folder, env, timeout: PROBE_LIMIT_MS });

  await run('npm', ['pack', '--pack-destination', scratch]);
  const tarball = join(scratch, (await readdir(scratch)).find((name) => name.endsWith('.tgz')) ?? '');
  const latest = Object.fromEntries(Object.keys(OLDEST).map((name) => [name, 'latest']));
  // The package would not use an ioredis outside its range.
  const newest = { ...latest, ioredis: manifest.dependencies.ioredis };
  const folders = { oldest: join(scratch, 'oldest'), newest: join(scratch, 'newest') };

  await attempt(`the oldest packages: ${Object.entries(OLDEST).join(' ').replaceAll(',', '@')}`, async () => {
    await makeProject(folders.oldest, tarball, OLDEST);
    await probe(folders.oldest, process.execPath);
  });
  await attempt('the newest packages', async () => {
    await makeProject(folders.newest, tarball, newest);
    await probe(folders.newest, process.execPath);
  });
  for (const [name, program] of Object.entries(await runtimesIn(scratch)))
    await attempt(`${name}, with the newest packages`, () => probe(folders.newest, program));
  if (failures.length > 0) console.log(`\n${failures.length} do not work; nothing is held back by that.`);
});
