import assert from 'node:assert/strict';
import { cp, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root, run } from '../../scripts/run.mjs';
import { blocksOf, sectionOf } from '../docs/pages.js';
import { freePort } from '../support/network/ports.js';
import { GuardedProcess } from '../support/processes/guarded-process.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';

const GUIDE = 'docs/guides/existing-application.md';
const INSTALL = ['install', '--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
const TIMEOUT_MS = 60_000;

interface Instance extends AsyncDisposable {
  post(path: string, body: object): Promise<[status: number, body: unknown]>;
  log(): Promise<string>;
}

/**
 * Adds the package to a copy of `existing-app` by following the guide, and checks its routes, job and unit tests.
 *
 * @param folder outside the checkout; the caller removes it
 */
export async function checkExistingApp(tarball: string, folder: string): Promise<void> {
  await cp(join(root, 'test/package/existing-app'), folder, { recursive: true });
  const [, packages = ''] = /^npm install \S+ (.+) # Nest 11$/m.exec(sectionOf(GUIDE, 'Install')) ?? [];
  await run('npm', [...INSTALL, tarball, ...packages.split(' ')], { cwd: folder });
  const tool = (name: string): Promise<string> =>
    run(join(folder, 'node_modules/.bin', name), [], { cwd: folder });

  await addLocks(folder);
  await assert.rejects(tool('jest'), /passThroughByDefault\(\)/);
  await addSetupFile(folder);
  assert.match(await tool('jest'), /8 passed, 8 total/);

  await tool('tsc');
  await checkTwoInstances(folder);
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

async function addLocks(folder: string): Promise<void> {
  const src = (name: string): string => join(folder, 'src', name);
  await writeFile(src('locks.module.ts'), blockOf('Register the module'));
  await edit(
    src('app.module.ts'),
    'imports: [',
    'imports: [LocksModule,',
    "import { LocksModule } from './locks.module';",
  );
  await edit(src('main.ts'), 'await app.listen', 'app.enableShutdownHooks();\nawait app.listen');

  const diff = blockOf('Lock a method and a job', 'diff');
  for (const [, added = '', next = ''] of diff.matchAll(/^\+ (.+)\n(?: {2}(.+))?/gm))
    await edit(src('seats.service.ts'), next, `${added}\n${next}`);
  await edit(
    src('seats.controller.ts'),
    "@Post('holds')",
    "@Post('holds') @UseInterceptors(LockInterceptor.on('seat:<body.seat>', { wait: 0 }))",
    "import { UseInterceptors } from '@nestjs/common';\nimport { LockInterceptor } from 'nestjs-interlock';",
  );

  const ownFilter = "import { AllExceptionsFilter } from './all-exceptions.filter';";
  await writeFile(
    src('lock-errors.filter.ts'),
    replaced(blockOf('Keep your error format'), /^declare class .*?^}/ms, ownFilter),
  );
  await edit(
    src('locks.module.ts'),
    'useClass: LockExceptionFilter',
    'useClass: LockErrorsFilter',
    "import { LockErrorsFilter } from './lock-errors.filter';",
  );
}

async function addSetupFile(folder: string): Promise<void> {
  await writeFile(join(folder, 'src/lock-setup.ts'), blockOf('Keep your unit tests'));
  const [setting] = /"setupFiles": \[.+?\]/.exec(sectionOf(GUIDE, 'Keep your unit tests')) ?? [];
  await edit(join(folder, 'package.json'), '"rootDir"', `${setting}, "rootDir"`);
}

async function checkTwoInstances(folder: string): Promise<void> {
  await using postgres = await PostgresServer.start();
  await using first = await start(folder, postgres.url);
  await using second = await start(folder, postgres.url);
  const instances = [first, second];
  const logs = (): Promise<string[]> => Promise.all(instances.map((instance) => instance.log()));

  const bookings = await Promise.all(instances.map((instance) => instance.post('bookings', { seat: '7' })));
  assert.deepEqual(new Set(bookings.map(([status]) => status)), new Set([201, 410]));
  await until(async () => (await logs()).join().split('Bookings: 1').length > 3, 'three reports', TIMEOUT_MS);
  assert.equal(
    (await logs()).filter((log) => log.includes('Bookings: ')).length,
    1,
    'only the leader reports',
  );
  assert.doesNotMatch((await logs()).join(), /WARN|ERROR/);

  const refusal = (reason: string): object => ({ ok: false, reason });
  assert.deepEqual(await first.post('holds', {}), [400, refusal('A required value is missing or invalid.')]);

  // The booking waits for this table while it holds the seat's lock.
  const blocking = postgres.query('BEGIN; LOCK TABLE booking; SELECT pg_sleep(600)').catch(() => undefined);
  const isBlocking = async () =>
    (await postgres.query("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).length > 0;
  await until(isBlocking, 'the table is locked', TIMEOUT_MS);
  const booking = first.post('bookings', { seat: '8' });
  let hold: unknown[] = [];
  await until(
    async () => (hold = await second.post('holds', { seat: '8' }))[0] !== 201,
    'the seat is locked',
    TIMEOUT_MS,
  );
  assert.deepEqual(hold, [409, refusal('This is in use right now; try again.')]);

  await postgres.stop();
  await Promise.all([blocking, booking]);
  assert.deepEqual(await second.post('bookings', { seat: '9' }), [
    503,
    refusal('This cannot be done right now; try again soon.'),
  ]);
}

async function start(folder: string, databaseUrl: string): Promise<Instance> {
  const port = await freePort();
  const logFolder = await mkdtemp(join(folder, 'instance-'));
  const log = (): Promise<string> => readFile(join(logFolder, 'server.log'), 'utf8').catch(() => '');
  const env = [`DATABASE_URL=${databaseUrl}`, `PORT=${port}`];
  const child = await GuardedProcess.start(logFolder, 'env', [
    ...env,
    process.execPath,
    join(folder, 'dist/main.js'),
  ]);
  const post: Instance['post'] = async (path, body) => {
    const init = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`http://127.0.0.1:${port}/${path}`, init);
    const text = await response.text();
    return [response.status, text && JSON.parse(text)];
  };
  try {
    await until(() => post('', {}).then(Boolean, () => false), 'the application listens', TIMEOUT_MS);
  } catch (error) {
    await child.kill();
    throw new Error(`The application did not start:\n${await log()}`, { cause: error });
  }
  return { post, log, [Symbol.asyncDispose]: () => child.kill() };
}
