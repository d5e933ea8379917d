/**
 * Watches the logs, `@OnJobFailed`, the console and the shipped alert rules while a healthy application scales and is
 * deployed, with and without `atMost`. The exhaustive run replaces five instances on each backend, with slower work.
 */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it } from '@jest/globals';
import { LockModule } from 'nestjs-interlock';
import type { ConsoleSummary } from 'nestjs-interlock/console';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { consoleApp } from '../../support/apps/console-app.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { PrometheusServer, withShorterMinutes } from '../../support/servers/prometheus-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';
import { IS_SAMPLED, variants } from '../../support/variants.js';
import type { Report, Settings } from './healthy-recipes.js';

const PROGRAM = 'test/companions/applications/healthy-app';
const { instances, replaced, longMs } = IS_SAMPLED
  ? { instances: 2, replaced: 1, longMs: 17_000 }
  : { instances: 5, replaced: 5, longMs: 40_000 };
const RULES = withShorterMinutes(
  readFileSync(`${import.meta.dirname}/../../../monitoring/alerts.yml`, 'utf8'),
  6,
);
const WORK = [
  'seed',
  'export',
  'seat',
  'transfer',
  'catalog',
  'semaphore',
  'reader',
  'writer',
  'rate limit',
  'edit lock',
  'transaction',
  'fenced write',
  'request lock',
  'webhook',
  'checkout',
  'message',
  'ordered message',
  'registered job',
  'triggered run',
  'tick',
  'dependent tick',
  'locked tick',
  'stored job',
  'customer schedule',
  'debounced job',
  'leader tick',
  'leader interval',
  'leader task',
  'sharded tick',
  'interceptor',
  'idempotency key',
  'leader route',
  'event',
  'request and response',
  'postponed job',
  'BullMQ job',
  'block of code',
  'script',
  'reminder',
  'token',
  'cache',
  'refusal',
];
const LIMIT_MS = 200_000;
/** A hung method, and its alarms. One without an `atMost` is stuck only after two minutes. */
const INCIDENTS = {
  pay: [
    'alert: LockStuck invoice',
    'console: stuck-locks invoice',
    expect.stringContaining('Shop.pay has run for longer than its atMost'),
    expect.stringContaining('"invoice" is stuck: it stays with Shop.pay'),
  ],
  webhook: [
    'alert: LockStuck webhook:<0>',
    'console: stuck-locks ~once:webhook:0',
    expect.stringContaining('"~once:webhook:0" is stuck: it stays with Shop.webhook'),
  ],
};
const FORMS = [
  ['Redis', 'without'],
  ['Redis', 'with'],
  ['PostgreSQL', 'without'],
  ['PostgreSQL', 'with'],
] as const;

/** The instances, and one endpoint with the metrics of all that are running. */
class Deployment implements Disposable {
  readonly alarms = new Set<string>();
  readonly done = new Set<string>();
  /** Oldest first. */
  readonly running = new Set<ChildProcess>();
  readonly endpoint = createServer((_, response) =>
    response.setHeader('content-type', 'text/plain').end([...this.metrics.values()].join('')),
  );
  private readonly metrics = new Map<ChildProcess, string>();
  private started = 0;

  constructor(
    private readonly program: string,
    private readonly settings: Omit<Settings, 'identity'>,
  ) {}

  async add(): Promise<void> {
    const identity = `web-${++this.started}`;
    const child = fork(this.program, [JSON.stringify({ ...this.settings, identity })], {
      execArgv: [],
      env: { ...process.env, NODE_OPTIONS: '' },
    });
    this.running.add(child);
    child.on('message', ([kind, text]: Report) => {
      if (kind === 'metrics') this.metrics.set(child, text.replace(/^\w+\{/gm, `$&pod="${identity}",`));
      else (kind === 'alarm' ? this.alarms : this.done).add(text);
    });
    await untilReady(() => this.metrics.has(child), `${identity} has started`, undefined, 100);
  }

  async removeOldest(): Promise<void> {
    const child = [...this.running][0]!;
    child.kill('SIGTERM');
    expect(await once(child, 'exit')).toEqual([0, null]);
    this.running.delete(child);
    this.metrics.delete(child);
  }

  [Symbol.dispose](): void {
    for (const child of this.running) child.kill('SIGKILL');
    this.endpoint.close().closeAllConnections();
  }
}

it.each(variants(FORMS))(
  'a healthy application on %s, %s atMost, raises nothing until a call hangs',
  async (name, form) => {
    await using library = await CompiledLibrary.make(PROGRAM);
    await using database = await PostgresServer.start();
    await using cache = await RedisServer.start();
    await database.query('CREATE TABLE stock AS SELECT 0 AS n');
    await database.query('CREATE TABLE orders AS SELECT 0::bigint AS fence');
    using deployment = new Deployment(library.pathOf(PROGRAM), {
      backend: name,
      redisUrl: cache.url,
      databaseUrl: database.url,
      longMs,
      hasAtMost: form === 'with',
    });
    const { alarms, done, endpoint } = deployment;
    await once(endpoint.listen(0, '127.0.0.1'), 'listening');
    await using prometheus = await PrometheusServer.start(RULES, {
      shop: (endpoint.address() as AddressInfo).port,
    });
    await deployment.add();
    const backend = name === 'Redis' ? redis(cache.url) : postgres(database.url, { schema: 'public' });
    const { ask } = await consoleApp(
      'Express',
      { open: true },
      { imports: [LockModule.forRoot({ backend, prefix: 'interlock' })] },
    );

    async function collectAlarms(): Promise<void> {
      const { alerts, problems } = (await (await ask('/state?summary')).json()) as ConsoleSummary;
      for (const { kind, items } of alerts)
        alarms.add(`console: ${kind} ${items.map((item) => item.name).join()}`);
      for (const problem of problems)
        if (!problem.includes('being counted')) alarms.add(`console: ${problem}`);
      for (const { labels } of await prometheus.query('max_over_time(ALERTS{alertstate="firing"}[1h])'))
        alarms.add(`alert: ${labels['alertname']} ${labels['interlock_pattern'] ?? labels['interlock_job']}`);
    }
    const watchUntil = (reached: () => boolean, what: string): Promise<void> =>
      until(() => collectAlarms().then(reached), what, LIMIT_MS, 1_000);
    async function watch(step: Promise<unknown>): Promise<void> {
      let hasEnded = false;
      await Promise.all([
        step.finally(() => (hasEnded = true)),
        watchUntil(() => hasEnded, 'the step has ended'),
      ]);
    }

    await watch(Promise.all(Array.from({ length: instances - 1 }, () => deployment.add())));
    for (let count = 0; count < replaced; count++)
      await watch(deployment.add().then(() => deployment.removeOldest()));
    if (!IS_SAMPLED) while (deployment.running.size > 3) await watch(deployment.removeOldest());
    const missing = (): string[] => WORK.filter((work) => !done.has(work));
    await watchUntil(() => missing().length === 0, 'every kind of work has been done').catch(
      (error: unknown) => {
        throw new Error(`Not done: ${missing().join(', ')}. Raised: ${[...alarms].join('\n')}`, {
          cause: error,
        });
      },
    );

    // A busy machine stalls the instances, so a warning about that is true if they have measured a stall themselves.
    const raised = (): string[] =>
      [...alarms].filter((alarm) => !(done.has('stall') && /was renewed late|EventLoopBlocked/.test(alarm)));
    const stall = raised().find((alarm) => alarm.includes('event loop was blocked'));
    if (stall) throw timingFailure(new Error(`The machine has stalled. ${stall}`));
    expect(raised()).toEqual([]);

    const hung = IS_SAMPLED || form === 'with' ? 'pay' : 'webhook';
    [...deployment.running][0]?.send(hung);
    await watchUntil(() => raised().length >= INCIDENTS[hung].length, 'the hung call is reported');
    expect(raised().sort()).toEqual(INCIDENTS[hung]);
  },
  900_000,
);
