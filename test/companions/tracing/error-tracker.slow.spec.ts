/** Runs the code of docs/reference/error-trackers.md beside the real SDKs. */
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { etcd } from 'nestjs-interlock/etcd';
import { publicPostgres } from '../../support/backends/public-postgres.js';
import { compile } from '../../../scripts/ts-hooks.mjs';
import { blocksOf, root, textOf } from '../../docs/pages.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import type { Report } from './error-tracker/reports.js';
import { useRedis, useServer } from '../roll-out.js';

const FOLDER = 'test/companions/tracing/error-tracker';
/** Never contacted, because a transport replaces the network. */
const DSN = 'http://public@127.0.0.1/1';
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
const TIMED_OUT = ['import: timed-out', 'Background.callBack: timed-out'];
/** The jobs that stop at the signal of a lost lock, and the forms in which Sentry can get such a failure. */
const LOST_JOBS = ['invoices:1', 'Background.statements'];
const LOST = /^(The operation was aborted|(invoices|Background\.statements): failed)$/;

const [sentryCode = '', samplerCode = ''] = blocksOf(textOf('docs/reference/error-trackers.md'), 'ts');

function sentrySetup(name: string): string {
  const code = sentryCode
    .replace('@sentry/nestjs', name)
    .replace('rate = 0.1', 'rate = 1')
    .replace('Sentry.init({', '$& transport,');
  return `import { flushOnRequest } from './reports.js';
    import { transport } from './sentry-transport.js';
    ${code}
    flushOnRequest(() => Sentry.flush(10_000));`;
}

const servers = {
  Redis: useRedis(),
  PostgreSQL: useServer(() => PostgresServer.start(), publicPostgres),
  etcd: useServer(() => EtcdServer.start(), etcd),
};
type Server = keyof typeof servers;

interface Tracker {
  readonly name: string;
  /** The module that the application imports first. */
  readonly setup: string;
  readonly servers: readonly Server[];
  /** The folder with the newest Nest that the tracker instruments, if that is not the root's. */
  readonly nest?: string;
  /** The package of Sentry. */
  readonly sentry?: string;
}

const TRACKERS: readonly Tracker[] = [
  {
    name: 'the newest Sentry',
    sentry: '@sentry/nestjs',
    setup: sentrySetup('@sentry/nestjs'),
    servers: ['Redis', 'PostgreSQL'],
  },
  {
    name: 'Sentry 8',
    sentry: 'sentry-nestjs-8',
    setup: sentrySetup('sentry-nestjs-8'),
    // It does not instrument ioredis 6.
    servers: ['PostgreSQL'],
    nest: 'test/nest-10',
  },
  {
    name: 'OpenTelemetry',
    setup: `import { instrument } from './opentelemetry.js';
      ${samplerCode}
      instrument(sampler);`,
    servers: ['Redis', 'PostgreSQL', 'etcd'],
    nest: 'test/nest-11',
  },
];

/** Starts an application after a tracker's setup, and collects what the tracker sends. */
async function start(library: CompiledLibrary, server: Server) {
  const program = server === 'etcd' ? 'etcd-app' : 'app';
  const child = fork(library.pathOf(`${FOLDER}/${program}`), [servers[server].url], {
    execArgv: ['--import', library.pathOf(`${FOLDER}/setup`)],
    env: { ...process.env, NODE_OPTIONS: '', SENTRY_DSN: DSN },
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
  });
  const ended = once(child, 'exit');
  const reports: Report[] = [];
  child.on('message', (report: Report) => reports.push(report));
  const sent = <T extends Report['type']>(wanted: T) =>
    reports.filter((report): report is Extract<Report, { type: T }> => report.type === wanted);
  const lines = createInterface(child.stdout as NodeJS.ReadableStream)[Symbol.asyncIterator]();
  const { value: url } = await lines.next();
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

/** Compiles a module into the folder of the applications, and returns its path. */
async function addModule(library: CompiledLibrary, name: string, code: string): Promise<string> {
  const path = library.pathOf(`${FOLDER}/${name}`);
  await writeFile(path, compile(pathToFileURL(path.replace(/js$/, 'ts')).href, code));
  return path;
}

/** Compiles the applications with a tracker's setup. */
async function build({ setup, nest }: Tracker): Promise<CompiledLibrary> {
  const programs = ['app', 'etcd-app', 'sentry-transport', 'opentelemetry'];
  const library = await CompiledLibrary.make(...programs.map((name) => `${FOLDER}/${name}`));
  await addModule(library, 'setup', setup);
  const packages = join(dirname(library.pathOf('lib')), 'node_modules');
  if (nest) await symlink(join(root, nest, 'node_modules'), packages);
  return library;
}

/**
 * A program that prints the share of traced requests at a rate of 10%, with the printed sampler and with the SDK's own.
 * For each, it gives that of new traces, of those that the caller has sampled, and of those that the caller has not.
 */
function samplingProgram({ sentry }: Tracker): string {
  const shares = `const shares = () => [undefined, 1, 0].map((flag) =>
    Array.from({ length: 2_000 }, () => isTraced(flag)).filter(Boolean).length / 2_000);`;
  const [traceId, spanId] = ['a'.repeat(32), 'b'.repeat(16)];
  if (sentry)
    return `import { transport } from './sentry-transport.js';
      process.env.SENTRY_DSN = '${DSN}';
      ${sentryCode.replace('@sentry/nestjs', sentry).replace('Sentry.init({', '$& transport,')}
      const isRecording = () => Sentry.startInactiveSpan({ name: 'GET /' }).isRecording();
      const isTraced = (flag) => flag === undefined
        ? Sentry.startNewTrace(isRecording)
        : Sentry.continueTrace({ sentryTrace: '${traceId}-${spanId}-' + flag }, isRecording);
      ${shares}
      const printed = shares();
      Object.assign(Sentry.getClient().getOptions(), { tracesSampler: undefined, tracesSampleRate: 0.1 });
      process.stdout.write(JSON.stringify([printed, shares()]), () => process.exit());`;
  // The provider of sdk-trace-base reads its sampler from the environment, and that of sdk-trace does not.
  return `import { ROOT_CONTEXT, trace } from '@opentelemetry/api';
    import { TracerProvider } from '@opentelemetry/sdk-trace';
    import { BasicTracerProvider } from '@opentelemetry/sdk-trace-base';
    Object.assign(process.env, { OTEL_TRACES_SAMPLER: 'parentbased_traceidratio', OTEL_TRACES_SAMPLER_ARG: '0.1' });
    ${samplerCode}
    const parentOf = (traceFlags) => traceFlags === undefined
      ? ROOT_CONTEXT
      : trace.setSpanContext(ROOT_CONTEXT, { traceId: '${traceId}', spanId: '${spanId}', traceFlags, isRemote: true });
    let tracer = new TracerProvider({ sampler }).getTracer('shop');
    const isTraced = (flag) => tracer.startSpan('GET /', {}, parentOf(flag)).isRecording();
    ${shares}
    const printed = shares();
    tracer = new BasicTracerProvider().getTracer('shop');
    process.stdout.write(JSON.stringify([printed, shares()]));`;
}

type App = Awaited<ReturnType<typeof start>>;

/** Starts a tracker's applications before the first test of the file, so that all trackers share one idle period. */
function useDeployment(tracker: Tracker) {
  const apps = {} as Record<Server, App>;
  let library: CompiledLibrary;
  let idleSinceMs: number;

  beforeAll(async () => {
    library = await build(tracker);
    for (const server of tracker.servers) apps[server] = await start(library, server);
    idleSinceMs = Date.now();
  });

  afterAll(async () => {
    await Promise.all(Object.values(apps).map((app) => app.stop()));
    await library[Symbol.asyncDispose]();
  });

  return { tracker, apps, library: () => library, idleSinceMs: () => idleSinceMs };
}

const deployments = TRACKERS.map(useDeployment);

describe.each(deployments)('with $tracker.name', ({ tracker, apps, library, idleSinceMs }) => {
  test('requests are sampled as the SDK itself samples them', async () => {
    const program = await addModule(library(), 'sampling', samplingProgram(tracker));
    const shares = [expect.closeTo(0.1, 1), 1, 0];
    const { stdout } = await promisify(execFile)(process.execPath, [program]);
    expect(JSON.parse(stdout)).toEqual([shares, shares]);
  });

  test('an idle instance adds no span, on any server', async () => {
    await sleep(Math.max(0, idleSinceMs() + IDLE_MS - Date.now()));
    for (const [server, app] of Object.entries(apps)) {
      await app.flush();
      const spans = app.sent('span');
      expect(spans.map(({ name }) => name)).toContain('Create Nest App');
      expect([server, spans.filter(({ startMs }) => startMs > idleSinceMs())]).toEqual([server, []]);
    }
  });

  test.each(tracker.servers)('the trace of a request has its lock commands on %s', async (server) => {
    const { url, sent, flush } = apps[server];
    const commandsOfRequest = async () => {
      await flush();
      const request = sent('span').find(({ name }) => name.includes('pay'));
      return sent('span').filter(({ trace, isDatabase }) => isDatabase && trace === request?.trace);
    };
    expect((await fetch(`${url}/pay`, { method: 'POST' })).status).toBe(201);
    await until(async () => (await commandsOfRequest()).length >= 2, 'the claim and the release are traced');
  });

  if (!tracker.sentry) return;

  test.each(tracker.servers)(
    'each failure arrives once, and an error with its stack, on %s',
    async (server) => {
      const { sent, flush } = apps[server];
      const planned = [...Object.keys(ERRORS), ...TIMED_OUT, ...LOST_JOBS.map(() => 'lost')];
      // A stall of the machine makes a job that runs every second miss a tick. That failure must arrive once too.
      const missed = () => sent('job-failed').filter(({ outcome }) => outcome === 'missed');
      const expected = () => [...planned, ...missed().map(({ job }) => `${job}: missed`)].sort();
      const arrived = () =>
        sent('error')
          .map(({ message }) => message.replace(LOST, 'lost'))
          .sort();
      const hasArrived = () => sent('error').length >= expected().length;
      await until(
        () => LOST_JOBS.every((name) => sent('job-failed').some(({ job }) => job === name)),
        'the jobs have lost their locks',
      );
      await until(hasArrived, 'every failure has arrived').catch((timeout: unknown) => {
        // The comparison names the missing failure, which the timeout does not.
        expect(arrived()).toEqual(expected());
        throw timeout;
      });
      await flush();
      await until(hasArrived, 'the ticks that were reported during the flush have arrived');
      const errors = sent('error');
      expect(arrived()).toEqual(expected());
      for (const [message, method] of Object.entries(ERRORS)) {
        const functions = expect.arrayContaining([expect.stringContaining(method)]);
        expect(errors).toContainEqual({ type: 'error', message, functions, isHandled: false });
      }
    },
  );
});

// This test comes last, because the trackers share the server.
test('an outage of the lock server arrives in Sentry once', async () => {
  const { url, sent, flush } = deployments[0]!.apps.Redis;
  const outages = () => sent('error').filter(({ message }) => message.startsWith('Lock server'));
  await servers.Redis.it.kill();
  try {
    await until(() => outages().length > 0, 'the outage has arrived');
  } finally {
    await servers.Redis.it.restart();
  }
  await until(async () => (await fetch(`${url}/pay`, { method: 'POST' })).ok, 'the locks work again');
  await flush();
  expect(outages()).toMatchObject([{ message: `Lock server ${servers.Redis.it.address} is down` }]);
});
