import { afterEach, describe, expect, it } from '@jest/globals';
import { LockService, memory } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { app, ask, DOWN, UP } from '../support/apps/health-app.js';
import type { HttpApp } from '../support/apps/http-app.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

describe('the health of an application', () => {
  it('is up, with an entry for each server', async () => {
    const started = await app();
    const node = { node: 'memory', role: 'embedded', state: 'up', latencyMs: 0 };
    expect(await ask(started)).toEqual({
      ...UP,
      backend: 'memory',
      latencyMs: expect.any(Number),
      nodes: [node],
    });
    expect(await ask(started, '/health?probe=lock')).toMatchObject(UP);
  });

  it('is that of the lock service by its name, and down in a sentence where there is none', async () => {
    const started = await app(memory(), 'billing');
    expect(await ask(started, '/health/named?name=billing')).toMatchObject(UP);
    expect(await ask(started, '/health/named?name=shipping')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining('shipping'),
    });
  });

  it('is down in a sentence where it is asked wrongly: a probe is no place to throw', async () => {
    const started = await app();
    expect(await ask(started, '/health/wrong')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining('timeout is NaN'),
    });
  });

  it('is down when the locks are shut down', async () => {
    const started = await app();
    await started.app.get(LockService).stop();
    expect(await ask(started)).toMatchObject({ ...DOWN, message: 'The lock service is shut down.' });
  });
});

describe('the health of an application on one Redis server of its own', () => {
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
    expect(await ask(started)).toMatchObject({ ...UP, backend: 'redis', nodes: [node] });
    expect(await ask(started, '/health?probe=lock')).toMatchObject(UP);
  });

  it('goes and comes among the events, though nobody probes', async () => {
    await begin();
    const told: string[] = [];
    started.app.get(LockService).events$.subscribe((event) => {
      if (event.type === 'node-down' || event.type === 'node-up') told.push(`${event.type} ${event.node}`);
    });
    await server.kill();
    await until(() => told.length === 1, 'it is down');
    await server.restart();
    await until(() => told.length === 2, 'it is up again');
    expect(told).toEqual([`node-down ${server.address}`, `node-up ${server.address}`]);
  });

  it('is down for the probe of a lock when the server has no memory for one', async () => {
    await begin('--maxmemory', '1');
    expect(await ask(started)).toMatchObject(UP);
    expect(await ask(started, '/health?probe=lock')).toMatchObject({
      ...DOWN,
      message: expect.stringContaining('OOM'),
    });
  });
});
