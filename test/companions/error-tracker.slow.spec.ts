/** Runs the code of "Error trackers and traces" in the monitoring guide beside the real SDKs. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { compile } from '../../scripts/ts-hooks.mjs';
import { blocksOf, root, sectionOf } from '../docs/pages.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';
import type { Report } from './error-tracker/reports.js';
import { useRedis, useServer } from './roll-out.js';

const FOLDER = 'test/companions/error-tracker';
/** Covers a renewal of each lease, and a heartbeat of the job records. */
const IDLE_MS = 7_000;
/** Each message, with the function of `app.ts` that its stack must show. */
const ERRORS = {
  'cron job': 'lead',
  'triggered cron job': 'yearly',
  'retried cron job': 'yearly',
  'stored job': 'export',
  'registered job': 'failOnce',
  'failure listener': 'alert',
  elected: 'follow',
  deposed: 'leave',
  'leader listener': 'failOnce',
  signal: 'reload',
  consumer: 'send',
  loader: 'load',
};
const TIMED_OUT = 'import: timed-out';

const section = sectionOf('docs/guides/monitoring.md', 'Error trackers and traces');
const [sentryCode = '', samplerCode = ''] = blocksOf(section, 'ts');
const SETUPS = {
  Sentry: `import { transport } from './sentry-transport.js';
    ${sentryCode.replace('Sentry.init({', '$& transport,')}`,
  OpenTelemetry: `import { instrument } from './opentelemetry.js';
    ${samplerCode}
    instrument(sampler);`,
};
const servers = { Redis: useRedis(), PostgreSQL: useServer(() => PostgresServer.start(), postgres) };
const SERVERS = ['Redis', 'PostgreSQL'] as const;

type Tracker = keyof typeof SETUPS;

/** Starts `app.ts` after a tracker's setup, and collects what the tracker sends. */
async function start(library: CompiledLibrary, serverUrl: string) {
  const child = fork(library.pathOf(`${FOLDER}/app`), [serverUrl], {
    execArgv: ['--import', library.pathOf(`${FOLDER}/setup`)],
    env: { ...process.env, NODE_OPTIONS: '', SENTRY_DSN: 'http://public@127.0.0.1/1' },
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
  });
  const ended = once(child, 'exit');
  const reports: Report[] = [];
  child.on('message', (report: Report) => reports.push(report));
  const sent = <T extends Report['type']>(wanted: T) =>
    reports.filter((report): report is Extract<Report, { type: T }> => report.type === wanted);
  const lines = createInterface(child.stdout as NodeJS.ReadableStream)[Symbol.asyncIterator]();
  const { value: url } = (await lines.next()) as IteratorResult<string, undefined>;
  if (url === undefined) throw new Error('The application did not start.');
  return {
    url,
    sent,
    flush: async () => {
      const flushes = sent('flushed').length;
      child.send('flush');
      await until(() => sent('flushed').length > flushes, 'the tracker is flushed');
    },
    stop: async () => {
      child.kill('SIGKILL');
      await ended;
    },
  };
}

/** Compiles the application with a tracker's setup. */
async function build(tracker: Tracker): Promise<CompiledLibrary> {
  const programs = ['app', 'sentry-transport', 'opentelemetry'].map((name) => `${FOLDER}/${name}`);
  const library = await CompiledLibrary.make(...programs);
  const setup = library.pathOf(`${FOLDER}/setup`);
  await writeFile(setup, compile(pathToFileURL(setup.replace(/js$/, 'ts')).href, SETUPS[tracker]));
  const packages = join(dirname(library.pathOf('lib')), 'node_modules');
  // OpenTelemetry does not instrument Nest 12.
  if (tracker === 'OpenTelemetry') await symlink(join(root, 'test/nest-11/node_modules'), packages);
  return library;
}

describe.each(['Sentry', 'OpenTelemetry'] as const)('with %s', (tracker) => {
  const apps = {} as Record<keyof typeof servers, Awaited<ReturnType<typeof start>>>;
  let library: CompiledLibrary;

  beforeAll(async () => {
    library = await build(tracker);
    for (const server of SERVERS) apps[server] = await start(library, servers[server].url);
  });

  afterAll(async () => {
    await Promise.all(Object.values(apps).map((app) => app.stop()));
    await library[Symbol.asyncDispose]();
  });

  test('an idle instance adds no span, on either server', async () => {
    const idleSinceMs = Date.now();
    await sleep(IDLE_MS);
    for (const [server, app] of Object.entries(apps)) {
      await app.flush();
      const spans = app.sent('span');
      expect(spans.map(({ name }) => name)).toContain('Create Nest App');
      expect([server, spans.filter(({ startMs }) => startMs > idleSinceMs)]).toEqual([server, []]);
    }
  });

  test.each(SERVERS)('the trace of a request has its lock commands on %s', async (server) => {
    const { url, sent, flush } = apps[server];
    const commandsOfRequest = async () => {
      await flush();
      const request = sent('span').find(({ name }) => name.includes('pay'));
      return sent('span').filter(({ trace, isDatabase }) => isDatabase && trace === request?.trace);
    };
    expect((await fetch(`${url}/pay`, { method: 'POST' })).status).toBe(201);
    await until(async () => (await commandsOfRequest()).length >= 2, 'the claim and the release are traced');
  });

  if (tracker === 'Sentry')
    test.each(SERVERS)(
      'the error of each kind of handler arrives once, with its stack, on %s',
      async (server) => {
        const { sent, flush } = apps[server];
        const expected = [...Object.keys(ERRORS), TIMED_OUT].sort();
        await until(() => sent('error').length >= expected.length, 'every handler has failed');
        await flush();
        const errors = sent('error');
        expect(errors.map(({ message }) => message).sort()).toEqual(expected);
        for (const [message, method] of Object.entries(ERRORS)) {
          const functions = expect.arrayContaining([expect.stringContaining(method)]);
          expect(errors).toContainEqual({ type: 'error', message, functions, isHandled: false });
        }
      },
    );
});
