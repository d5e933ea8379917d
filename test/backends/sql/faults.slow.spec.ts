import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import { realProcess } from '../../support/real-process.js';

interface Database {
  readonly name: string;
  start(): Promise<PostgresServer | MariadbServer>;
  backend(url: string): LockBackend;
}

const DATABASES: readonly Database[] = [
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    backend: (url) => postgres(url, { schema: 'public' }),
  },
  { name: 'MariaDB', start: () => MariadbServer.start(), backend: (url) => mysql(url) },
];
const TTL_MS = 1_500;

describe.each(DATABASES)('locks on $name under server faults', ({ start, backend }) => {
  let server: PostgresServer | MariadbServer;
  const services: Locks[] = [];
  const unhandled: unknown[] = [];
  const note = (reason: unknown): void => void unhandled.push(reason);
  beforeAll(async () => {
    realProcess.on('unhandledRejection', note);
    server = await start();
  });
  afterEach(async () => {
    await Promise.all(services.splice(0).map((locks) => locks.stop()));
    expect(unhandled).toEqual([]);
  });
  afterAll(async () => {
    realProcess.off('unhandledRejection', note);
    await server.stop();
  });
  const service = async (): Promise<Locks> => {
    const locks = new Locks(backend(server.url), { prefix: 'interlock', ttl: TTL_MS });
    services.push(locks);
    await locks.start();
    return locks;
  };

  it('a crash and restart preserves the holder, the waiter and increasing fencing tokens', async () => {
    const [one, two] = [await service(), await service()];
    const lease = await one.acquire('k', { ttl: '30s' });
    const waiter = two.acquire('k', { wait: '1m' });
    await until(async () => (await one.inspect('k'))?.waiting === 1, 'the waiter');
    await server.restart();
    const bootedMs = performance.now();
    await until(
      () =>
        two.inspect('k').then(
          (state) => state?.holders[0]?.fence === lease.fence,
          () => false,
        ),
      'the server, with what it knew',
    );
    expect(await two.tryAcquire('k').catch(() => null)).toBeNull();
    expect(lease.held).toBe(true);
    await until(async () => lease.release().catch(() => false), 'the release');
    const next = await waiter;
    // before the lease would have ended by itself
    checkTiming(() => expect(performance.now() - bootedMs).toBeLessThan(15_000));
    expect(next.fence).toBeGreaterThan(lease.fence);
    await next.release();
  });

  it('repeatedly killed connections break neither mutual exclusion nor progress', async () => {
    const all = [await service(), await service(), await service()];
    let inside = 0;
    let turns = 0;
    let newest = 0n;
    const over = new AbortController();
    const killer = (async () => {
      while (!over.signal.aborted) {
        await sleep(150);
        await server.terminate().catch(() => undefined);
      }
    })();
    const turn = async (locks: Locks): Promise<void> => {
      for (;;) {
        const lease = await locks.acquire('k', { wait: '40s' }).catch(() => undefined);
        if (!lease) continue;
        expect(++inside).toBe(1);
        expect(lease.fence).toBeGreaterThan(newest);
        newest = lease.fence;
        await sleep(5);
        inside--;
        turns++;
        await lease.release().catch(() => false);
        return;
      }
    };
    await Promise.all(Array.from({ length: 30 }, (_, n) => turn(all[n % 3]!)));
    over.abort();
    await killer;
    expect(turns).toBe(30);
  });
});
