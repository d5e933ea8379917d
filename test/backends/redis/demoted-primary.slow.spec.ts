/** A failover behind one address, seen by an instance that only answers health checks. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { Tunnel } from '../../support/network/tunnel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';
import { clientKindsFor, WITHOUT_TIMEOUTS, type ClientKind } from './connection-faults/clients.js';

Logger.overrideLogger(false);
const [demoted, promoted] = await Promise.all([RedisServer.start(), RedisServer.start()]);
const KINDS = clientKindsFor('a single server', WITHOUT_TIMEOUTS);
const cleanUps: (() => unknown)[] = [];
let address: Tunnel;

beforeEach(async () => {
  await demoted.call('REPLICAOF', 'NO', 'ONE');
  address = await Tunnel.to(demoted.port);
});
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  await address[Symbol.asyncDispose]();
});
afterAll(() => Promise.all([demoted.stop(), promoted.stop()]));

async function start({ supply }: Omit<ClientKind, 'name'>) {
  const target = { host: '127.0.0.1', port: address.port };
  const supplied = supply?.(target);
  const locks = new LockService(supplied ? redis(supplied.client) : redis(target), { prefix: 'interlock' });
  cleanUps.push(
    () => supplied?.close(),
    () => locks.stop(),
  );
  await locks.start();
  return (timeout = 10_000) => locks.health({ maxAge: 0, timeout });
}

function withIoredis(options: object): Omit<ClientKind, 'name'> {
  const client = new Redis({ host: '127.0.0.1', port: address.port, disconnectTimeout: 50, ...options }).on(
    'error',
    () => undefined,
  );
  return { supply: () => ({ client, close: () => client.disconnect() }) };
}

async function failOver(): Promise<void> {
  address.redirectTo(promoted.port);
  await demoted.call('REPLICAOF', '127.0.0.1', promoted.port);
}

it("the backend's own client follows the address", async () => {
  const health = await start({});
  await failOver();
  expect((await health()).error).toMatch(/it is a replica, which rejects writes\.$/);
  await until(async () => (await health()).status === 'up', 'the instance is ready');
});

describe.each(KINDS.filter(({ supply }) => supply))('with $name', (kind) => {
  it('the connection stays open, and health names the remedy', async () => {
    const health = await start(kind);
    await failOver();
    for (let checks = 0; checks < 5; checks++)
      expect(await health()).toMatchObject({
        status: 'down',
        error: expect.stringMatching(
          /it is a replica.*`reconnectOnError`.*the address instead of the client/,
        ),
      });
  });

  it('health names the remedy for a dead connection', async () => {
    const health = await start(kind);
    address.dropSilently();
    expect((await health(200)).error).toMatch(/no response within.*`socketTimeout`/);
  });
});

it.each([true, 2])(
  'a supplied client whose reconnectOnError returns %s recovers without traffic',
  async (action) => {
    const reconnectOnError = (error: Error): unknown => error.message.includes('READONLY') && action;
    const health = await start(withIoredis({ reconnectOnError }));
    await failOver();
    await until(async () => (await health()).status === 'up', 'the instance is ready');
  },
);

it('health names the remedy for a supplied client that has stopped reconnecting', async () => {
  const health = await start(withIoredis({ retryStrategy: () => null }));
  address.heal();
  await until(async () => /`retryStrategy`/.test((await health()).error ?? ''), 'health names the remedy');
});
