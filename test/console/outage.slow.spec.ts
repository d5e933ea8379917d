import { expect, it } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-interlock';
import type { ConsoleState } from 'nestjs-interlock/console';
import { redis } from 'nestjs-interlock/redis';
import { JobReader } from '../../lib/console/readers/job-reader.js';
import { JobLogClient } from '../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { systemClock, type Clock } from '../../lib/common/time/clock.js';
import { consoleApp } from '../support/apps/console-app.js';
import { closeLater } from '../support/apps/http-app.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

const HOUR_MS = 3_600_000;

it('marks the console data as stale during an outage, and infers no missed or dead runs from it', async () => {
  const server = await RedisServer.start();
  closeLater({ close: () => server.stop() });
  let skippedMs = 0;
  const clock: Clock = {
    now: () => systemClock.now() + skippedMs,
    setTimer: (...args) => systemClock.setTimer(...args),
  };
  const imports = [LockModule.forRoot({ backend: redis(server.url), prefix: 'interlock', clock })];
  const { app, ask } = await consoleApp('Express', { open: true }, { imports });
  const read = async () => (await (await ask('/state')).json()) as ConsoleState;

  const logs = new JobLogClient(runtimeOf(app.get(LockService)).context.server);
  const [job, replica, tickMs] = ['Reports.hourly', 'web-1~0123456789', Date.now()];
  const nextMs = tickMs + HOUR_MS;
  await logs.addReplicaEntry({ type: 'alive', replica, jobs: [job] }, []);
  await logs.add(job, {
    type: 'plan',
    plan: { job, pattern: '0 * * * *', isOncePerTick: true },
    nextMs: tickMs,
  });
  await logs.add(job, {
    type: 'begin',
    order: { id: `${job}@now`, tickMs, cause: 'cron', attempt: 1 },
    replica,
    nextMs,
  });
  const before = await read();
  const healthy = { missed: [], replicas: [{ isAlive: true }], jobs: [{ runs: [{ outcome: 'running' }] }] };
  expect(before).toMatchObject(healthy);

  await server.kill();
  skippedMs = 2 * HOUR_MS;
  await until(async () => (await read()).atMs > nextMs, 'a snapshot taken during the outage');
  const during = await read();
  expect(during).toMatchObject({ ...healthy, stale: {} });
  expect(during.stale?.sinceMs ?? 0).toBeLessThan(nextMs);

  await server.restart();
  skippedMs += 5_000;
  await until(async () => (await read()).stale === undefined, 'fresh data');
});

it('warns of a loss of data that the heartbeats of another process have shown', async () => {
  const server = await RedisServer.start();
  closeLater({ close: () => server.stop() });
  const imports = [LockModule.forRoot({ backend: redis(server.url), prefix: 'interlock' })];
  const { app, ask } = await consoleApp('Express', { open: true }, { imports });
  const logs = new JobLogClient(runtimeOf(app.get(LockService)).context.server);
  await logs.addReplicaEntry(
    { type: 'alive', replica: 'web-1~0123456789', durableMs: Date.now() - 5_000 },
    [],
  );
  const { problems } = (await (await ask('/state')).json()) as ConsoleState;
  expect(problems).toEqual([expect.stringMatching(/has lost data.*appendonly yes/)]);
});

it('finds a dead instance although its own connection keeps failing', async () => {
  const server = await RedisServer.start();
  closeLater({ close: () => server.stop() });
  const locks = new LockService(redis(server.url), { prefix: 'interlock' });
  closeLater({ close: () => locks.stop() });
  const { server: access, clock } = runtimeOf(locks).context;
  const reader = new JobReader(access, clock);
  await reader.logs.addReplicaEntry({ type: 'alive', replica: 'web-1~0123456789', jobs: ['a'] }, []);
  await reader.poll();

  await until(
    async () => {
      await server.call('ACL', 'SETUSER', 'default', '-@scripting');
      await expect(reader.poll()).rejects.toThrow('Could not read');
      await server.call('ACL', 'SETUSER', 'default', '+@scripting');
      await reader.poll();
      return reader.replicasWith(new Set(), 0)[0]?.isAlive === false;
    },
    'the end of its heartbeats',
    60_000,
    500,
  );
});

it('shows each cause of failed reads once', async () => {
  const server = await RedisServer.start();
  closeLater({ close: () => server.stop() });
  const backend = redis(server.url);
  const { app, ask } = await consoleApp(
    'Express',
    { open: true },
    { imports: [LockModule.forRoot({ backend, prefix: 'interlock' })] },
  );
  const { server: access } = runtimeOf(app.get(LockService)).context;
  // the poll and the scan of stored jobs both read the job records
  const causes: Record<string, string> = { 'list the queues': 'table a', 'read the job records': 'table b' };
  const askServer = access.ask.bind(access);
  access.ask = (what, ...rest) =>
    what in causes
      ? Promise.reject(new Error(`Could not ${what}: no ${causes[what]}`))
      : askServer(what, ...rest);

  const { problems } = (await (await ask('/state')).json()) as ConsoleState;
  expect(problems.toSorted()).toEqual([
    expect.stringContaining('no table a'),
    expect.stringContaining('no table b'),
  ]);
});
