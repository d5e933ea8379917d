/** Runs the shipped alert rules and dashboard queries on Prometheus, with every minute shortened to a second. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import {
  JobHandler,
  JobService,
  Locked,
  LockModule,
  LockService,
  memory,
  OnElected,
  type LockBackend,
} from 'nestjs-interlock';
import { LockTelemetryModule } from 'nestjs-interlock/opentelemetry';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { Gate } from '../support/gate.js';
import { PrometheusServer, withShorterMinutes } from '../support/servers/prometheus-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const read = (name: string): string =>
  readFileSync(join(import.meta.dirname, '../../monitoring', name), 'utf8');
const RULES = read('alerts.yml');
const ALERTS = [...RULES.matchAll(/- alert: (\w+)/g)].map(([, name]) => name!).sort();
const SHORTENED_RULES = withShorterMinutes(RULES, 1);
const DASHBOARD = JSON.parse(read('dashboard.json')) as {
  panels: { title: string; targets?: { expr: string }[] }[];
};
const POLL_MS = 250;

class Work {
  @JobHandler('fails')
  async fails(): Promise<void> {
    throw new Error('out of paper');
  }

  @JobHandler('overruns')
  async overruns(): Promise<void> {
    await sleep(1_200);
  }

  @JobHandler('refused')
  @Locked('seat:1', { wait: 0, onBusy: 'skip' })
  async refused(): Promise<void> {}

  @Locked('seat:1', { pattern: 'seat:<id>', atMost: '1s' })
  async hold(work: () => Promise<void>): Promise<void> {
    await work();
  }

  @OnElected()
  elected(): void {}
}

async function startApplication(backend: LockBackend) {
  const exporter = new PrometheusExporter({ preventServerStart: true });
  const meterProvider = new MeterProvider({ readers: [exporter] });
  const app = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend, prefix: 'interlock', leadership: { ttl: '3s' } }),
      QueueModule.forRoot(),
      LockTelemetryModule.forRoot({ meterProvider }),
    ],
    providers: [Work],
  }).compile();
  app.useLogger(false);
  await app.init();
  const server = createServer((request, response) => exporter.getMetricsRequestHandler(request, response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    work: app.get(Work),
    locks: app.get(LockService),
    jobs: app.get(JobService),
    queues: app.get(QueueService),
    port: (server.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      server.close().closeAllConnections();
      await app.close();
    },
  };
}

type Application = Awaited<ReturnType<typeof startApplication>>;

/** Starts the troubles that last, and returns the function that ends them. */
async function stageLastingTroubles({ work, locks, queues }: Application): Promise<() => Promise<void>> {
  const options = { pattern: 'seat:<id>', wait: Infinity };
  const gate = new Gate();
  const stuck = work.hold(() => gate.opened);
  const waiters = Array.from({ length: 101 }, () => locks.using('seat:1', options, () => undefined));
  const { id } = await queues.push('mail', 'undeliverable');
  await (await queues.take('mail'))?.reject('no such customer');
  await queues.push('mail', 'unread');
  return async () => {
    gate.open();
    await Promise.all([stuck, ...waiters]);
    await queues.deleteDead('mail', id);
    await queues.pop('mail');
  };
}

/** Causes one event of each kind that is counted. */
async function stageEvents({ locks, jobs }: Application): Promise<void> {
  await jobs.schedule('invoice', { handler: 'fails', at: Date.now() });
  await jobs.schedule('report', { handler: 'overruns', at: Date.now(), atMost: '1s' });
  await jobs.schedule('seating', { handler: 'refused', at: Date.now() });
  await using _evicted = await locks.acquire('cart:1', { pattern: 'cart:<id>' });
  await locks.forceRelease('cart:1');
  await using _late = await locks.acquire('import', { pattern: 'import', ttl: 600 });
  // blocks the event loop until after the renewal is due
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 450);
  await sleep(1_500);
}

it.each(ALERTS)('links %s to its section of the troubleshooting page', (alert) => {
  const rule = RULES.split('- alert: ').find((text) => text.startsWith(`${alert}\n`));
  const page = 'docs/reference/troubleshooting.md';
  expect(rule).toContain(`runbook_url: '${page}#${alert.toLowerCase()}'`);
  expect(read(`../${page}`)).toContain(`\n### ${alert}\n`);
});

it('fires and resolves every alert, and has data for every panel', async () => {
  await using server = await RedisServer.start();
  await using shop = await startApplication(memory());
  await using billing = await startApplication(redis(server.url));
  await using prometheus = await PrometheusServer.start(SHORTENED_RULES, {
    shop: shop.port,
    billing: billing.port,
  });
  const alertsIn = async (expression: string): Promise<string[]> =>
    [...new Set((await prometheus.query(expression)).map(({ labels }) => labels['alertname']!))].sort();
  const untilQuiet = (what: string) =>
    until(
      async () => (await prometheus.query('count(up == 1) == 2 unless on () ALERTS')).length > 0,
      what,
      undefined,
      POLL_MS,
    );
  await untilQuiet('healthy applications raise no alert');

  const endTroubles = await stageLastingTroubles(shop);
  await server.kill();
  const calls = setInterval(
    () => void billing.locks.tryAcquire('invoice', { pattern: 'invoice' }).catch(() => undefined),
    POLL_MS,
  );
  let fired: string[] = [];
  try {
    await until(async () => {
      await stageEvents(shop);
      fired = await alertsIn('max_over_time(ALERTS{alertstate="firing"}[1h])');
      return fired.length === ALERTS.length;
    }, 'every alert has fired');
  } finally {
    clearInterval(calls);
    await endTroubles();
    expect(fired).toEqual(ALERTS);
  }

  const jobAlerts = await prometheus.query('max_over_time(ALERTS{alertname=~"Job.*"}[1h])');
  expect(new Set(jobAlerts.map(({ labels }) => `${labels['alertname']} ${labels['interlock_job']}`))).toEqual(
    new Set(['JobFailed fails', 'JobOverdue overruns', 'JobSkipped refused']),
  );

  for (const { title, targets = [] } of DASHBOARD.panels)
    for (const { expr } of targets) {
      const series = await prometheus.query(
        expr.replaceAll('$job', '.*').replaceAll('$__rate_interval', '10m'),
      );
      expect({ title, hasData: series.some(({ value }) => !Number.isNaN(value)) }).toEqual({
        title,
        hasData: true,
      });
      if (title !== 'Lost locks') expect(JSON.stringify(series)).not.toMatch(/"(tick|leader):/);
    }

  await server.restart();
  await untilQuiet('every alert has resolved');
});
