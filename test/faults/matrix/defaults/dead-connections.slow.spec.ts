/** Calls with the default `wait` must succeed after all connections are dropped silently. */
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { describe, expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { beforeExpiry } from '../../../support/before-expiry.js';
import { Tunnel } from '../../../support/network/tunnel.js';
import { MariadbServer } from '../../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { IS_SAMPLED, variants } from '../../../support/variants.js';
import { SINGLE_SERVERS } from './single-servers.js';

/** Fills a pool of the default size. */
const BURST = 10;
const DEFAULT_WAIT_MS = 5_000;

function lockAll(locks: LockService, stem: string, count: number, wait?: '30s'): Promise<string[]> {
  const options = wait === undefined ? {} : { wait };
  return Promise.all(
    Array.from({ length: count }, (_, nth) => locks.using(`${stem}:${nth}`, options, () => 'ran')),
  );
}

/** MongoDB is in the sample because this is the canary of its pool's internals. */
const SERVERS = SINGLE_SERVERS.filter(({ name }) => !IS_SAMPLED || /Redis|PostgreSQL|MongoDB/.test(name));

describe('a call with the default wait', () => {
  it.each(SERVERS)(
    'succeeds after all connections to $name were dropped silently',
    async ({ start, backend }) => {
      await using server = await start();
      await using tunnel = await Tunnel.to(server.port);
      const locks = new LockService(backend(server.url.replace(`:${server.port}`, `:${tunnel.port}`)), {
        prefix: 'interlock',
      });
      await using _ = { [Symbol.asyncDispose]: () => locks.stop() };
      for (const calls of [1, BURST]) {
        for (let round = 0; round < 3; round++) await lockAll(locks, `warm-${calls}-${round}`, BURST, '30s');
        tunnel.dropSilently();
        expect(await lockAll(locks, `after-${calls}`, calls)).toHaveLength(calls);
      }
    },
  );

  it('succeeds when the address of a demoted Redis primary is switched a moment later', async () => {
    await using demoted = await RedisServer.start();
    await using promoted = await RedisServer.start();
    await using tunnel = await Tunnel.to(demoted.port);
    const locks = new LockService(redis(`redis://127.0.0.1:${tunnel.port}`), { prefix: 'interlock' });
    await using _ = { [Symbol.asyncDispose]: () => locks.stop() };
    await locks.start();
    await demoted.call('REPLICAOF', '127.0.0.1', promoted.port);
    const switching = setTimeout(() => tunnel.redirectTo(promoted.port), 500);
    // The new primary has just started, so it grants nothing for 2 s. A stall can use up the rest of the wait.
    const call = beforeExpiry(DEFAULT_WAIT_MS, () => lockAll(locks, 'after', 1));
    expect(await call.finally(() => clearTimeout(switching))).toEqual(['ran']);
  });
});

it.each(
  variants([
    {
      name: 'PostgreSQL',
      start: () => PostgresServer.start(),
      backend: (url: string) => postgres(url, { schema: 'public', max: 1 }),
    },
    {
      name: 'MariaDB',
      start: () => MariadbServer.start(),
      backend: (url: string) => mysql(url, { connectionLimit: 1 }),
    },
  ]),
)(
  'a connection attempt that $name never answers gives up its place in the pool',
  async ({ start, backend }) => {
    await using server = await start();
    const silent = createServer((socket) => socket.on('error', () => undefined).resume());
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    using _silent = { [Symbol.dispose]: () => void silent.close() };
    await using tunnel = await Tunnel.to(server.port);
    const locks = new LockService(backend(server.url.replace(`:${server.port}`, `:${tunnel.port}`)), {
      prefix: 'interlock',
    });
    await using _ = { [Symbol.asyncDispose]: () => locks.stop() };
    await locks.start();
    tunnel.redirectTo((silent.address() as AddressInfo).port);
    tunnel.heal();
    await expect(locks.using('during', { wait: '1s' }, () => 'ran')).rejects.toThrow();
    tunnel.redirectTo(server.port);
    expect(await lockAll(locks, 'after', 1, '30s')).toEqual(['ran']);
  },
);
