import assert from 'node:assert/strict';
import { cp, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { root, run } from '../../scripts/run.mjs';
import { GuardedProcess } from '../support/processes/guarded-process.js';
import { freePort } from '../support/network/ports.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { assertNoInstallScripts, assertSilentInstall } from './install-scripts.js';

const INSTALL = ['install', '--prefer-offline', '--no-audit', '--no-fund'];
const NPM_TIMEOUT_MS = 600_000;
const TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 200;
/** Left in the checkout by anyone who ran the starter in place. */
const LOCAL_FILES = new Set(['node_modules', 'dist', 'package-lock.json', '.env']);
/** Keeps the caller's environment from pointing the starter or curl at other servers. */
const OVERRIDES = { REDIS_URL: '', HOST: '127.0.0.1', NODE_OPTIONS: '', no_proxy: '127.0.0.1' };

interface Instance extends AsyncDisposable {
  readonly port: number;
  readonly processId: number;
}

interface CleanupStatus {
  readonly leader: boolean;
  readonly runs: number;
}

/**
 * Follows the README of sample/00-starter in a copy of it: installs, builds, tests, and runs its curl commands.
 *
 * @param tarball the library, from `npm pack`
 * @param scratchFolder a folder outside the checkout, which the caller removes
 */
export async function checkStarter(tarball: string, scratchFolder: string): Promise<void> {
  await mkdir(scratchFolder, { recursive: true });
  const folder = await mkdtemp(join(scratchFolder, 'starter-'));
  await cp(join(root, 'sample/00-starter'), folder, {
    recursive: true,
    filter: (path) => !LOCAL_FILES.has(basename(path)),
  });
  await cp(tarball, join(folder, 'nestjs-interlock.tgz'));
  await cp(join(folder, '.env.example'), join(folder, '.env'));

  const options = { cwd: folder, timeout: NPM_TIMEOUT_MS };
  assertSilentInstall(await run('npm', INSTALL, options));
  await assertNoInstallScripts(join(folder, 'node_modules/nestjs-interlock'));
  for (const script of ['build', 'test', 'test:e2e'])
    await run('npm', ['run', script], { ...options, env: { ...process.env, ...OVERRIDES } });

  const readme = await readFile(join(folder, 'README.md'), 'utf8');
  await checkOnMemory(folder, readme);
  await using redis = await RedisServer.start();
  await checkTwoInstances(folder, readme, 'Two instances', redis.url);

  await applyDiff(readme, join(folder, 'src/app.module.ts'));
  await run('npm', [...INSTALL, 'mongodb'], options);
  await run('npm', ['run', 'build'], options);
  await using mongodb = await MongodbServer.start();
  await checkTwoInstances(folder, readme, 'MongoDB', mongodb.url);
}

/** Applies the README's diff, which may change only the backend line and its import. */
async function applyDiff(readme: string, file: string): Promise<void> {
  const changes = [...readme.matchAll(/^- (.+)\n\+ (.+)$/gm)];
  assert.deepEqual(
    changes.map(([, before]) => before?.split(' ', 1)[0]),
    ['import', 'backend:'],
  );
  let source = await readFile(file, 'utf8');
  for (const [, before = '', after = ''] of changes) {
    assert(source.includes(before), `The starter's README changes a line that does not exist: ${before}`);
    source = source.replace(before, after);
  }
  await writeFile(file, source);
}

async function checkOnMemory(folder: string, readme: string): Promise<void> {
  const [command = ''] = commandsOf(readme, 'Two instances').split('\n');
  await using instance = await startInstance(folder, command, undefined);
  await checkRoutes(readme, [instance, instance]);
}

async function checkTwoInstances(
  folder: string,
  readme: string,
  heading: string,
  url: string,
): Promise<void> {
  const [firstCommand = '', secondCommand = ''] = commandsOf(readme, heading).split('\n');
  await using first = await startInstance(folder, firstCommand, url);
  await using second = await startInstance(folder, secondCommand, url);
  await checkRoutes(readme, [first, second]);

  const statuses = await waitForJob(readme, [first, second]);
  assert.deepEqual(
    statuses.filter(({ leader }) => !leader),
    [{ leader: false, runs: 0 }],
  );
  const [leader, follower] = statuses[0].leader ? [first, second] : [second, first];
  process.kill(leader.processId, 'SIGTERM');
  await waitForJob(readme, [follower, follower]);
}

async function checkRoutes(readme: string, instances: readonly Instance[]): Promise<void> {
  for (const { status } of await curl<{ status: string }>(readme, 'Health check', instances))
    assert.equal(status, 'ok');

  const [a, b] = await curl<{ startedAt: string; finishedAt: string }>(readme, 'Locked method', instances);
  assert(
    a.finishedAt <= b.startedAt || b.finishedAt <= a.startedAt,
    `Expected two syncs that do not overlap, got ${JSON.stringify([a, b])}`,
  );

  // Retried: on a loaded machine, the first request may finish before the second arrives.
  await poll('Expected one report and one 409', async () => {
    const bodies = await curl<{ generated?: string; statusCode?: number }>(readme, 'Locked route', instances);
    return (
      bodies.some((body) => body.generated === 'sales') && bodies.some((body) => body.statusCode === 409)
    );
  });
}

async function waitForJob(
  readme: string,
  instances: readonly Instance[],
): Promise<[CleanupStatus, CleanupStatus]> {
  const read = () => curl<CleanupStatus>(readme, 'Leader-only job', instances);
  await poll('Expected the leader to run the job', async () =>
    (await read()).some(({ leader, runs }) => leader && runs > 0),
  );
  return read();
}

/** Runs the two curl commands of a README section, with only their ports changed, and returns the response bodies. */
async function curl<T>(readme: string, heading: string, instances: readonly Instance[]): Promise<[T, T]> {
  const commands = commandsOf(readme, heading);
  const addresses = commands.match(/(?<=http:\/\/)[^/]+/g);
  assert.deepEqual(addresses, ['127.0.0.1:3000', '127.0.0.1:3001']);
  const script = commands.replaceAll(/:300([01])\//g, (_, index) => `:${instances[Number(index)]?.port}/`);
  const output = await run('sh', ['-ec', script], {
    env: { ...process.env, ...OVERRIDES },
    timeout: TIMEOUT_MS,
  });
  // Concurrent curl processes may print both bodies before either newline.
  const bodies = output.split(/(?<=\})\s*(?=\{)/);
  assert.equal(bodies.length, 2, `Expected two responses for "${heading}", got: ${output}`);
  return bodies.map((body) => JSON.parse(body) as T) as [T, T];
}

function commandsOf(readme: string, heading: string): string {
  const section = readme.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const commands = /^```sh\n(.*?)\n```/ms.exec(section)?.[1];
  assert(commands, `The starter's README has no shell commands under "${heading}"`);
  return commands;
}

/** Runs a start command from the README on a free port. The instance never outlives this process. */
async function startInstance(
  folder: string,
  command: string,
  serverUrl: string | undefined,
): Promise<Instance> {
  const [, variable = '', program] = /^(\w+_URL)=\S+ PORT=300[01] node (\S+)$/.exec(command) ?? [];
  assert(program, `Unexpected start command in the starter's README: ${command}`);
  const port = await freePort();
  const env = Object.entries({ ...OVERRIDES, [variable]: serverUrl ?? '', PORT: port }).map((pair) =>
    pair.join('='),
  );
  const logFolder = await mkdtemp(join(folder, 'instance-'));
  const readLog = () => readFile(join(logFolder, 'server.log'), 'utf8').catch(() => '');
  const child = await GuardedProcess.start(logFolder, 'env', [
    ...env,
    process.execPath,
    join(folder, program),
  ]);
  try {
    await poll('Expected it to listen', async () => (await readLog()).includes('Listening on'));
  } catch (error) {
    await child.kill();
    throw new Error(`The starter did not start:\n${await readLog()}`, { cause: error });
  }
  return { port, processId: child.processId, [Symbol.asyncDispose]: () => child.kill() };
}

function poll(expectation: string, condition: () => Promise<boolean>): Promise<void> {
  return until(condition, expectation, TIMEOUT_MS, POLL_INTERVAL_MS);
}
