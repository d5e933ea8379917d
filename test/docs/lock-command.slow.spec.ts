/** Runs the shell blocks that use the `lock` command, as they are printed. */
import { chmod, mkdir, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import pg from 'pg';
import { checkTiming } from '../../lib/testing/contract/overload-detector.js';
import { ShellProcess } from '../cli/shell-process.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import { blocksOf, root, sectionOf } from './pages.js';

const TYPEORM = join(root, 'test/companions/node_modules/typeorm');
/** The migration takes as long as the test holds an advisory lock. */
const DATA_SOURCE = `
const { DataSource } = require('typeorm');
class Seats1700000000000 {
  async up(runner) {
    await runner.query('SELECT pg_advisory_xact_lock_shared(7)');
    await runner.query('CREATE TABLE seat (id text)');
  }
}
exports.default = new DataSource({ type: 'postgres', url: process.env.DATABASE_URL, migrations: [Seats1700000000000] });`;

let library: CompiledLibrary;
let project: string;

beforeAll(async () => {
  library = await CompiledLibrary.make('test/docs/bookings-child');
  project = join(dirname(library.pathOf('lib')), 'project');
  for (const folder of ['node_modules/.bin', 'dist']) await mkdir(join(project, folder), { recursive: true });
  await chmod(library.pathOf('lib/cli/main'), 0o755);
  await symlink(library.pathOf('lib/cli/main'), join(project, 'node_modules/.bin/nestjs-interlock'));
  await symlink(TYPEORM, join(project, 'node_modules/typeorm'));
  await symlink(join(TYPEORM, 'cli.js'), join(project, 'node_modules/.bin/typeorm'));
  await writeFile(join(project, 'package.json'), '{}');
  await writeFile(join(project, 'dist/data-source.js'), DATA_SOURCE);
  await writeFile(join(project, 'dist/main.js'), "console.log('Serving');");
});
afterAll(() => library[Symbol.asyncDispose]());

function shell(script: string, { url }: PostgresServer): ShellProcess {
  const env = {
    DATABASE_URL: url,
    npm_config_offline: 'true',
    npm_config_loglevel: 'error',
    npm_config_update_notifier: 'false',
  };
  return new ShellProcess(['sh', '-c', script], { cwd: project, env });
}

describe('Check your locks', () => {
  const section = sectionOf('docs/guides/check-your-locks.md', 'Hold the key and send two requests');
  const [script = ''] = blocksOf(section, 'sh');
  let server: PostgresServer;
  let instances: ShellProcess[] = [];

  beforeAll(async () => {
    server = await PostgresServer.start();
    await server.query('CREATE TABLE sold (seat text)');
    instances = [1, 2].map(() => shell('exec node ../test/docs/bookings-child.js', server));
    for (const instance of instances) await instance.prints('http://');
  });
  afterAll(async () => {
    await Promise.all(instances.map((instance) => instance[Symbol.asyncDispose]()));
    await server.stop();
  });

  /** The statuses before and after the release. */
  function statusesOf(output: string): string[] {
    return output.split(/^Releasing "seat:a7"\.$/m).map(
      (part) =>
        part
          .match(/^\d{3}$/gm)
          ?.sort()
          .join(' ') ?? '',
    );
  }

  async function check(routes: readonly string[], secondSeat = 'a7'): Promise<string[]> {
    await server.query('TRUNCATE sold');
    const urlOf = (_: string, index: string): string =>
      `${instances[Number(index)]?.output.trim()}/${routes[Number(index)]}`;
    await using run = shell(
      script
        .replace(/(?<=3001\/bookings -d seat=)a7/, secondSeat)
        .replace(/localhost:300(\d)\/bookings/g, urlOf),
      server,
    );
    await run.exitCode;
    expect(run.output).toContain('Holding "seat:a7" under the prefix "shop"');
    return statusesOf(run.output);
  }

  test('passes on a correct application', async () => {
    for (const seat of ['a7', 'A7'])
      expect(await check(['correct', 'correct'], seat)).toEqual(statusesOf(blocksOf(section, 'text').join()));
  });

  test.each([
    { fault: 'no lock', routes: ['unlocked', 'unlocked'] },
    { fault: 'a key that differs in case', routes: ['exact', 'exact'], seat: 'A7' },
    { fault: 'a second writer without the lock', routes: ['correct', 'unlocked'] },
    { fault: 'locks in memory', routes: ['memory', 'memory'] },
  ])('fails with a response before the release for $fault', async ({ routes, seat }) => {
    const [beforeRelease] = await check(routes, seat);
    checkTiming(() => expect(beforeRelease).toContain('201'));
  });

  test('passes with two refusals before the release on a route that does not wait', async () => {
    const statuses = await check(['no-wait', 'no-wait']);
    checkTiming(() => expect(statuses).toEqual(['409 409', '']));
  });

  test.each([
    { fault: 'a check in a pipe', route: 'pipe' },
    { fault: 'an entity that was loaded before the lock', route: 'stale-entity' },
  ])('fails with two successes for $fault', async ({ route }) => {
    expect(await check([route, route])).toEqual(['', '201 201']);
  });

  const effects = async (): Promise<number> => (await server.query('SELECT FROM sold')).length;

  test.each([
    { route: 'count', total: 2 },
    { route: 'stale-count', total: 1 },
  ])('tells the counter $route only by its total', async ({ route, total }) => {
    expect([await check([route, route]), await effects()]).toEqual([['', '201 201'], total]);
  });

  test.each([
    { route: 'correct', count: 2 },
    { route: 'undecorated', count: 3 },
    { route: 'per-delivery', count: 3 },
    { route: 'per-type', count: 1 },
  ])('counts $count effects of an event, its duplicate and another on the route $route', async (row) => {
    await server.query('TRUNCATE sold');
    for (const [delivery, id] of ['first', 'first', 'second'].entries()) {
      const body = new URLSearchParams({ id, type: 'paid', delivery: String(delivery) });
      const url = `${instances[delivery % 2]?.output.trim()}/events/${row.route}`;
      expect((await fetch(url, { method: 'POST', body })).status).toBe(201);
    }
    expect(await effects()).toBe(row.count);
  });

  test.each([
    { job: 'throwing', outcome: 'failed' },
    { job: 'catching', outcome: 'done' },
  ])('shows the failing work of the $job job as $outcome', async ({ job, outcome }) => {
    const [printed = ''] = blocksOf(sectionOf('docs/guides/check-your-locks.md', 'Run the job'), 'sh');
    await using run = shell(printed.replaceAll('SeatsService.report', `Reports.${job}`), server);
    await run.exitCode;
    checkTiming(() => expect(/ manual .* (done|failed)\b/.exec(run.output)?.[1]).toBe(outcome));
  });
});

describe('three containers that migrate an empty database with TypeORM', () => {
  const [entrypoint = ''] = blocksOf(
    sectionOf('docs/reference/scripts.md', "Run migrations in a container's entrypoint"),
    'sh',
  );

  /** Returns their output. No migration ends until each container is migrating, is waiting or has failed. */
  async function deploy(script: string): Promise<string[]> {
    await using server = await PostgresServer.start();
    const gate = new pg.Client(server.url);
    await gate.connect();
    await gate.query('SELECT pg_advisory_lock(7)');
    const containers = [1, 2, 3].map(() => shell(script, server));
    try {
      await until(
        async () => {
          const { rows } = await gate.query(`SELECT FROM pg_locks WHERE objid = 7 AND NOT granted`);
          const others = containers.filter(
            ({ child, notes }) => child.exitCode !== null || notes.includes('Waiting'),
          );
          return rows.length + others.length >= containers.length;
        },
        'the containers overlap',
        undefined,
        100,
      );
    } finally {
      await gate.end();
      await Promise.all(containers.map(({ exitCode }) => exitCode));
    }
    // TypeORM colors its SQL when CI is set.
    return containers.map(({ notes, output }) => stripVTControlCharacters(notes + output));
  }

  test('fail without the lock', async () => {
    const outputs = await deploy(entrypoint.replace(/^INTERLOCK_URL.* -- /ms, ''));
    expect(outputs.filter((output) => !output.includes('Serving'))).toEqual(
      Array(2).fill(expect.stringContaining('already exists')),
    );
  });

  test('all start with the printed entrypoint, and one migrates', async () => {
    const outputs = await deploy(entrypoint);
    expect(outputs).toEqual(Array(3).fill(expect.stringContaining('Serving')));
    expect(outputs.filter((output) => output.includes('CREATE TABLE seat'))).toHaveLength(1);
  });
});
