import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { JobService, LockModule, type StoredJobState } from 'nestjs-interlock';
import { backendOf } from '../support/backend-of.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { MongodbServer } from '../../support/servers/mongodb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';

const CHILD = 'test/jobs/support/burst-child';
const JOBS = 10_000;
const LIMIT_MS = 600_000;
const SERVERS = [
  { name: 'Redis', start: () => RedisServer.start() },
  { name: 'PostgreSQL', start: () => PostgresServer.start() },
  { name: 'MariaDB', start: () => MariadbServer.start() },
  { name: 'MongoDB', start: () => MongodbServer.start() },
];

/** A child process that is loaded ahead of its start, so that it can join within the burst. */
class Instance {
  private readonly child;
  private readonly exit;
  private output = '';

  constructor(...args: string[]) {
    const env = { ...process.env, NODE_OPTIONS: '' };
    this.child = spawn(process.execPath, args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
    this.child.stdout.on('data', (text: Buffer) => void (this.output += text.toString()));
    this.exit = once(this.child, 'exit');
  }

  printed(word: string): Promise<void> {
    return untilReady(() => this.output.includes(word), `an instance has ${word}`, 120_000);
  }

  start(): void {
    this.child.stdin.write('\n');
  }

  stop(): Promise<unknown> {
    this.child.stdin.end();
    return this.exit;
  }

  kill(): Promise<unknown> {
    this.child.kill('SIGKILL');
    return this.exit;
  }
}

async function namesIn(jobs: JobService, state: StoredJobState): Promise<Set<string>> {
  const names = new Set<string>();
  let after: string | undefined;
  do {
    const page = await jobs.schedules({ state, after, limit: 1_000 });
    for (const { job } of page.jobs) names.add(job);
    after = page.next;
  } while (after !== undefined);
  return names;
}

const cleanups: Array<() => Promise<unknown>> = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
}, 60_000);

test.each(SERVERS)(
  'a burst of stored jobs on $name survives killed and replaced instances',
  async ({ start }) => {
    const server = await start();
    cleanups.push(() => server[Symbol.asyncDispose]());
    const library = await CompiledLibrary.make(CHILD);
    cleanups.push(() => library[Symbol.asyncDispose]());
    const folder = await mkdtemp(join(tmpdir(), 'interlock-burst-'));
    cleanups.push(() => rm(folder, { recursive: true }));
    const journal = join(folder, 'journal');
    await writeFile(journal, '');
    const linesOf = async (what: string): Promise<string[]> =>
      [...(await readFile(journal, 'utf8')).matchAll(new RegExp(`^${what} (.+)\n`, 'gm'))].map(
        ([, name = '']) => name,
      );

    const imports = [
      LockModule.forRoot({ backend: await backendOf(server.url), prefix: 'interlock', callTimeout: '30s' }),
    ];
    const app = await (await Test.createTestingModule({ imports }).compile()).init();
    cleanups.push(() => app.close());
    const jobs = app.get(JobService);
    const instances = Array.from(
      { length: 5 },
      () => new Instance(library.pathOf(CHILD), server.url, journal),
    );
    cleanups.push(() => Promise.all(instances.map((instance) => instance.kill())));
    await Promise.all(instances.map((instance) => instance.printed('loaded')));

    // All are due when the first instances start, as after downtime. They are dated ahead, so that none is late enough
    // for the report of a missing handler while the others are still being stored.
    // They run in the order of their names, so the two kinds alternate.
    const names = Array.from({ length: JOBS }, (_, nth) => `${nth}:${nth % 2 ? 'retried' : 'once'}`);
    const mayRetry = (name: string): boolean => name.endsWith('retried');
    const at = Date.now() + 2_000;
    for (let from = 0; from < JOBS; from += 500)
      await Promise.all(
        names.slice(from, from + 500).map((name) => {
          const retry = mayRetry(name) ? { retry: { times: 3, backoff: '1s' as const } } : {};
          return jobs.schedule(name, { handler: 'work', at, ...retry });
        }),
      );

    for (const instance of instances.slice(0, 2)) instance.start();
    for (const [nth, end] of (['kill', 'stop', 'kill'] as const).entries()) {
      const progress = ((nth + 1) * JOBS) / 5;
      await instances[nth]!.printed('started');
      await until(async () => (await linesOf('began')).length >= progress, `${progress} runs`, LIMIT_MS, 50);
      instances[nth + 2]!.start();
      await instances[nth]![end]();
    }
    const isOver = async (): Promise<boolean> => {
      // a job moves between these states, so a single empty listing proves nothing
      const settled = (await namesIn(jobs, 'finished')).size + (await namesIn(jobs, 'failed')).size;
      return settled === JOBS;
    };
    await until(async () => (await linesOf('began')).length >= 0.9 * JOBS, 'most runs', LIMIT_MS, 200);
    await until(isOver, 'every job has finished or failed', LIMIT_MS, 2_000);
    await Promise.all(instances.slice(3).map((instance) => instance.stop()));

    const [began, ended, reported] = await Promise.all(['began', 'ended', 'reported'].map(linesOf));
    const [finished, failed] = [await namesIn(jobs, 'finished'), await namesIn(jobs, 'failed')];
    const completed = new Set(ended);
    const seen = new Set<string>();
    const repeated = began!.filter((name) => seen.size === seen.add(name).size);
    expect([...finished].filter((name) => !completed.has(name))).toEqual([]);
    expect(reported!.toSorted()).toEqual([...failed].toSorted());
    expect([...failed].filter(mayRetry)).toEqual([]);
    expect(repeated.filter((name) => !mayRetry(name))).toEqual([]);
    // shows that the kills interrupted runs of both kinds
    expect([failed.size, repeated.length]).not.toContain(0);
  },
  2 * LIMIT_MS,
);
