import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { build } from 'esbuild';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';
import type { Report } from './two-bundles/test-channel.js';

type Release = 'older' | 'newer';
type Run = Extract<Report, { what: 'ran' }>;

const PROGRAMS = 'test/companions/applications/two-bundles';
const TICKS = 3;

let server: RedisServer;
let library: CompiledLibrary;
const open = new Set<ChildProcess>();

beforeAll(async () => {
  [server, library] = await Promise.all([
    RedisServer.start(),
    CompiledLibrary.make(`${PROGRAMS}/older`, `${PROGRAMS}/newer`, 'lib/index', 'lib/backends/redis/index'),
  ]);
});

afterEach(async () => {
  await Promise.all([...open].map((child) => end(child, 'SIGKILL')));
});

afterAll(async () => {
  await Promise.all([server.stop(), library[Symbol.asyncDispose]()]);
});

/** Bundles the application with the library; other packages stay external. */
async function bundle(release: Release, minify: boolean): Promise<string> {
  const program = library.pathOf(`${PROGRAMS}/${release}`);
  const outfile = join(dirname(program), `${release}-${minify ? 'minified' : 'plain'}.mjs`);
  await build({
    entryPoints: [program],
    outfile,
    minify,
    bundle: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    alias: {
      'nestjs-interlock/redis': library.pathOf('lib/backends/redis/index'),
      'nestjs-interlock': library.pathOf('lib/index'),
    },
  });
  return outfile;
}

async function start(program: string, prefix: string, runs: Run[]) {
  const child = fork(program, [server.url, prefix], {
    env: { ...process.env, NODE_OPTIONS: '' },
    execArgv: [],
  });
  open.add(child);
  let ready: Extract<Report, { what: 'ready' }> | undefined;
  child.on('message', (told: Report) => {
    if (told.what === 'ready') ready = told;
    else runs.push(told);
  });
  await until(() => ready !== undefined || child.exitCode !== null, 'it is ready');
  if (!ready) throw new Error(`${program} ended with ${child.exitCode}.`);
  return { child, ...ready };
}

async function end(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  open.delete(child);
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exit = once(child, 'exit');
  child.kill(signal);
  await exit;
}

describe.each([
  ['esbuild --minify', true],
  ['esbuild', false],
])('two releases bundled by %s with different class names', (_, minify) => {
  test('run each tick once, both together and after the older one has closed', async () => {
    const runs: Run[] = [];
    const ticksOf = (job: string): string[] => runs.filter((run) => run.job === job).map(({ tick }) => tick);
    const bothRun = (): Promise<void> => {
      const before = runs.length;
      const since = (job: string): number => runs.slice(before).filter((run) => run.job === job).length;
      return until(() => ['invoices', 'letters'].every((job) => since(job) >= TICKS), 'both jobs run');
    };
    const prefix = minify ? 'minified' : 'plain';
    const older = await start(await bundle('older', minify), prefix, runs);
    const newer = await start(await bundle('newer', minify), prefix, runs);
    expect(newer.classes).not.toEqual(older.classes);
    await bothRun();
    await end(older.child, 'SIGTERM');
    await bothRun();
    await end(newer.child, 'SIGTERM');
    for (const job of ['invoices', 'letters']) expect(ticksOf(job)).toEqual([...new Set(ticksOf(job))]);
    // neither report has a named schedule
    const warning: unknown = expect.stringContaining('set { job } on @OncePerTick');
    expect([older.warnings, newer.warnings]).toEqual(Array(2).fill([warning, warning]));
  });
});
