import { afterEach, describe, expect, it } from '@jest/globals';
import { LockService, memory } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { app, getHealth, DOWN, UP } from '../support/apps/health-app.js';
import type { HttpApp } from '../support/apps/http-app.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

describe('the health of an application', () => {
  it('is up, with an entry for each server', async () => {
    const started = await app();
    const node = { node: 'memory', role: 'embedded', state: 'up', latencyMs: 0 };
    expect(await getHealth(started)).toEqual({
      ...UP,
      backend: 'memory',
      latencyMs: expect.any(Number),
      nodes: [node],
    });
    expect(await getHealth(started, '/health?probe=lock')).toMatchObject(UP);
  });

  it('checks a named service, and is down with a message if there is none', async () => {
    const started = await app(memory(), 'billing');
    expect(await getHealth(started, '/health/named?name=billing')).toMatchObject(UP);
    expect(await getHealth(started, '/health/named?name=shipping')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining("import LockModule.forRoot({ name: 'shipping' })"),
    });
  });

  it('is down with a message, instead of throwing, for an invalid option', async () => {
    const started = await app();
    expect(await getHealth(started, '/health/wrong')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining('timeout is NaN'),
    });
  });

  it('is down when the locks are shut down', async () => {
    const started = await app();
    await started.app.get(LockService).stop();
    expect(await getHealth(started)).toMatchObject({ ...DOWN, message: 'The lock service is shut down.' });
  });
});

describe('the health of an application on a dedicated Redis server', () => {
  let server: RedisServer;
  let started: HttpApp;

  const begin = async (...settings: string[]): Promise<void> => {
    server = await RedisServer.start(...settings);
    started = await app(redis(server.url));
  };

  afterEach(() => server.stop());

  it('is up, with its role, version and latency', async () => {
    await begin();
    const node = {
      node: server.address,
      role: 'primary',
      state: 'up',
      latencyMs: expect.any(Number),
      version: expect.stringMatching(/^\d+\.\d+\.\d+$/),
    };
    expect(await getHealth(started)).toMatchObject({ ...UP, backend: 'redis', nodes: [node] });
    expect(await getHealth(started, '/health?probe=lock')).toMatchObject(UP);
  });

  it('emits node-down and node-up events without a probe', async () => {
    await begin();
    const reported: string[] = [];
    started.app.get(LockService).events$.subscribe((event) => {
      if (event.type === 'node-down' || event.type === 'node-up')
        reported.push(`${event.type} ${event.node}`);
    });
    await server.kill();
    await until(() => reported.length === 1, 'it is down');
    await server.restart();
    await until(() => reported.length === 2, 'it is up again');
    expect(reported).toEqual([`node-down ${server.address}`, `node-up ${server.address}`]);
  });

  it('is down for a lock probe when the server is out of memory', async () => {
    await begin('--maxmemory', '1');
    expect(await getHealth(started)).toMatchObject(UP);
    expect(await getHealth(started, '/health?probe=lock')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining('OOM'),
    });
  });
});
