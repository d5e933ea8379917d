import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { cp, mkdir, mkdtemp, readFile, rename, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { root, run } from '../../scripts/run.mjs';
import { blocksOf, sectionOf, textOf } from '../docs/pages.js';
import { freePort } from '../support/network/ports.js';
import { GuardedProcess } from '../support/processes/guarded-process.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';

const GUIDE = 'docs/guides/getting-started.md';
const NPM_FLAGS = ['--no-audit', '--no-fund', '--ignore-scripts'];
const BUNDLE = 'main.js';
const TIMEOUT_MS = 60_000;

interface Instance extends AsyncDisposable {
  readonly port: number;
  post(path: string, body: object): Promise<[status: number, body: unknown]>;
  log(): Promise<string>;
  /** Sends SIGTERM, and resolves when the instance has stopped listening. */
  terminate(): Promise<void>;
  hasExited(): boolean;
}

/**
 * Adds the package to a copy of `existing-app` by following the guide, and runs its unit tests. Then deploys it as a
 * minified bundle, and checks its routes, job and shutdown.
 *
 * @param parent outside the checkout; the caller removes it
 */
export async function checkExistingApp(tarball: string, parent: string): Promise<void> {
  const folder = join(parent, 'repository');
  const deployed = join(parent, 'deployed');
  await install(tarball, folder);
  const tool = (name: string, ...args: string[]): Promise<string> =>
    run(join(folder, 'node_modules/.bin', name), args, { cwd: folder });

  await addLocks(folder);
  await assert.rejects(tool('jest'), /passThroughByDefault\(\)/);
  await addSetupFile(folder);
  assert.match(await tool('jest'), /8 passed, 8 total/);

  await prepareForProduction(folder);
  await Promise.all([tool('tsc'), installForProduction(folder, deployed)]);
  // The packages stay outside the bundle, so that it runs on those of the clean install.
  const bundling = ['--bundle', '--platform=node', '--packages=external', '--minify', '--keep-names'];
  await tool('esbuild', 'dist/main.js', ...bundling, `--outfile=${join(deployed, BUNDLE)}`);
  await checkTwoInstances(deployed);
}

async function install(tarball: string, folder: string): Promise<void> {
  await cp(join(root, 'test/package/existing-app'), folder, { recursive: true });
  await cp(tarball, join(folder, 'vendor', basename(tarball)));
  const [command = ''] = /^npm install .*\.tgz$/m.exec(sectionOf(GUIDE, 'Installation')) ?? [];
  await run('sh', ['-c', `${command} --prefer-offline ${NPM_FLAGS.join(' ')}`], { cwd: folder });
}

/** Installs from only the files that a Dockerfile would copy. */
async function installForProduction(folder: string, deployed: string): Promise<void> {
  await mkdir(deployed);
  // Moved, so that a path that leads back to the repository cannot resolve.
  await rename(join(folder, 'vendor'), join(deployed, 'vendor'));
  for (const file of ['package.json', 'package-lock.json'])
    await cp(join(folder, file), join(deployed, file));
  // Not from the cache alone, whose list of a package's versions may be older than the new lockfile.
  await run('npm', ['ci', '--omit=dev', ...NPM_FLAGS], { cwd: deployed });
}

const blockOf = (heading: string, language = 'ts'): string =>
  blocksOf(sectionOf(GUIDE, heading), language)[0] ?? '';

function replaced(text: string, before: string | RegExp, after: string): string {
  const result = text.replace(before, after);
  assert.notEqual(result, text, `Expected ${String(before)} in:\n${text}`);
  return result;
}

async function edit(file: string, before: string, after: string, imports = ''): Promise<void> {
  await writeFile(file, `${imports}\n${replaced(await readFile(file, 'utf8'), before, after)}`);
}

/** Applies each added line of a diff in place of the removed line above it, or else before the unchanged line below it. */
async function applyDiff(file: string, diff: string): Promise<void> {
  const changes = diff.matchAll(/^(?:- (.+)\n)?\+ (.+)\n(?: {2}(.+))?/gm);
  for (const [, removed, added = '', next = ''] of changes)
    await edit(file, removed ?? next, removed ? added : `${added}\n${next}`);
}

async function addLocks(folder: string): Promise<void> {
  const src = (name: string): string => join(folder, 'src', name);
  await edit(
    src('app.module.ts'),
    'imports: [',
    'imports: [LocksModule,',
    "import { LocksModule } from './locks.module';",
  );

  await applyDiff(src('seats.service.ts'), blockOf('Lock a method and a job', 'diff'));
  await edit(
    src('seats.controller.ts'),
    "@Post('holds')",
    "@Post('holds') @UseInterceptors(LockInterceptor.on('seat:<body.seat>', { wait: 0 }))",
    "import { UseInterceptors } from '@nestjs/common';\nimport { LockInterceptor } from 'nestjs-interlock';",
  );

  await writeFile(src('locks.module.ts'), blockOf('Backend selection'));
}

async function addSetupFile(folder: string): Promise<void> {
  const code = blockOf('Keep your unit tests');
  // The build of a Nest 10 or 11 project includes every other folder, and would move `dist/main.js`.
  const [, path] = /^\/\/ (test\/\S+)\n/.exec(code) ?? [];
  assert(path, 'the setup file must be in the folder test');
  await mkdir(join(folder, 'test'));
  await writeFile(join(folder, path), code);
  const [setting] = /"setupFiles": \[.+?\]/.exec(sectionOf(GUIDE, 'Keep your unit tests')) ?? [];
  await edit(join(folder, 'package.json'), '"rootDir"', `${setting}, "rootDir"`);
}

async function prepareForProduction(folder: string): Promise<void> {
  const diffs = blocksOf(sectionOf(GUIDE, 'Before you deploy'), 'diff');
  const files = ['seats.service.ts', 'main.ts', 'ledger.ts'];
  assert.equal(diffs.length, files.length, 'each diff of the step needs a file to apply to');
  for (const [index, file] of files.entries()) await applyDiff(join(folder, 'src', file), diffs[index] ?? '');
}

const refusal = (reason: string): object => ({ ok: false, reason });
const reportsOf = async (instance: Instance): Promise<number> =>
  (await instance.log()).split('Bookings: ').length - 1;

async function checkTwoInstances(folder: string): Promise<void> {
  await using postgres = await PostgresServer.start();
  await using leader = await start(folder, postgres.url);
  await until(async () => (await reportsOf(leader)) > 0, 'the first instance leads', TIMEOUT_MS);
  await using follower = await start(folder, postgres.url);

  await checkRace(folder, postgres.url, leader, follower);
  await until(async () => (await leader.log()).split('Bookings: 1').length > 2, 'two reports', TIMEOUT_MS);
  assert.equal(await reportsOf(follower), 0, 'only the leader reports');

  await terminateDuringBooking(postgres, leader, follower);
  await until(async () => (await reportsOf(follower)) > 0, 'the follower takes over', TIMEOUT_MS);
  assert.doesNotMatch(await leader.log(), /WARN|ERROR/);
  // The follower has refused a hold of the seat that the leader was booking.
  const refused = /^.*WARN.*refused with status 409: Could not lock "seat:8".*$/gm;
  assert.match(await follower.log(), refused);
  assert.doesNotMatch((await follower.log()).replaceAll(refused, ''), /WARN|ERROR/);

  assert.deepEqual(await follower.post('holds', {}), [
    400,
    refusal('A required value is missing or invalid.'),
  ]);
  await postgres.stop();
  assert.deepEqual(await follower.post('bookings', { seat: '9' }), [
    503,
    refusal('This cannot be done right now; try again soon.'),
  ]);
}

/** Runs the commands of "Check your locks" as printed, except for the ports. */
async function checkRace(
  folder: string,
  databaseUrl: string,
  first: Instance,
  second: Instance,
): Promise<void> {
  const printed = blocksOf(textOf('docs/guides/check-your-locks.md'), 'sh').join('');
  const step = printed.replace(':3000/', `:${first.port}/`).replace(':3001/', `:${second.port}/`);
  // The job runs every second, so on a slow machine its ticks would push the manual run out of the history.
  const flags = '--url "$DATABASE_URL" --schema locks --prefix shop';
  const control = (action: string): string => `npx nestjs-interlock ${action} SeatsService.report ${flags}`;
  const script = [control('pause'), step, control('resume')].join('\n');
  const output = await run('env', [`DATABASE_URL=${databaseUrl}`, 'bash', '-ec', script], { cwd: folder });
  assert.match(output, /^Releasing .*\n(201\n410|410\n201)$/m);
  assert.match(output, /SeatsService\.report\S+ +manual .* done/);
}

/** The booking must keep its lock and its database client through the shutdown, and then release the lock. */
async function terminateDuringBooking(
  postgres: PostgresServer,
  leaving: Instance,
  other: Instance,
): Promise<void> {
  const hasSession = async (waitEvent: string): Promise<boolean> =>
    (await postgres.query(`SELECT FROM pg_stat_activity WHERE wait_event = '${waitEvent}'`)).length > 0;
  const hold = () => other.post('holds', { seat: '8' });

  // The booking waits for this table while it holds the seat's lock. The job only reads, and goes on.
  const blocking = postgres
    .query('BEGIN; LOCK TABLE booking IN EXCLUSIVE MODE; SELECT pg_sleep(600)')
    .catch(() => undefined);
  await until(() => hasSession('PgSleep'), 'the table is locked', TIMEOUT_MS);
  const booking = leaving.post('bookings', { seat: '8' }).catch((error: unknown) => error);
  await until(() => hasSession('relation'), 'the booking waits for the table', TIMEOUT_MS);

  // Nest closes its HTTP server after the `onModuleDestroy` hooks.
  await leaving.terminate();
  assert.deepEqual(await hold(), [409, refusal('This is in use right now; try again.')]);
  await postgres.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
  await blocking;
  assert.deepEqual(await booking, [201, '']);

  await until(() => leaving.hasExited(), 'the instance exits', TIMEOUT_MS);
  assert.deepEqual(await hold(), [201, { seat: '8' }]);
}

async function start(folder: string, databaseUrl: string): Promise<Instance> {
  const port = await freePort();
  const logFolder = await mkdtemp(join(folder, 'instance-'));
  const log = (): Promise<string> => readFile(join(logFolder, 'server.log'), 'utf8').catch(() => '');
  const env = [`DATABASE_URL=${databaseUrl}`, `PORT=${port}`];
  const child = await GuardedProcess.start(logFolder, 'env', [
    ...env,
    process.execPath,
    join(folder, BUNDLE),
  ]);
  const post: Instance['post'] = async (path, body) => {
    const init = {
      method: 'POST',
      // A connection that is kept alive would delay the shutdown.
      headers: { 'content-type': 'application/json', connection: 'close' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`http://127.0.0.1:${port}/${path}`, init);
    const text = await response.text();
    return [response.status, text && JSON.parse(text)];
  };
  const isListening = (): Promise<boolean> => post('', {}).then(Boolean, () => false);
  try {
    await until(isListening, 'the application listens', TIMEOUT_MS);
  } catch (error) {
    await child.kill();
    throw new Error(`The application did not start:\n${await log()}`, { cause: error });
  }
  return {
    port,
    post,
    log,
    async terminate() {
      process.kill(child.processId, 'SIGTERM');
      await until(async () => !(await isListening()), 'the application stops listening', TIMEOUT_MS);
    },
    // Its guard has not reaped it, so only the links of its entry are gone.
    hasExited: () => !existsSync(`/proc/${child.processId}/cwd`),
    [Symbol.asyncDispose]: () => child.kill(),
  };
}
