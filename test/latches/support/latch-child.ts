/**
 * A program that works with latches, barriers and counters on a server, and may be killed meanwhile. It reports events
 * in lines.
 *
 *     node --import ./scripts/ts.mjs test/latches/support/latch-child.ts redis <url> <prefix> work <times>
 *     node --import ./scripts/ts.mjs test/latches/support/latch-child.ts redis <url> <prefix> meet <parties>
 *     node --import ./scripts/ts.mjs test/latches/support/latch-child.ts redis <url> <prefix> contend <processes>
 */
import type { RedisOptions } from '../../../lib/backends/redis/index.js';
import { BarrierService } from '../../../lib/latches/barrier.service.js';
import { CounterService } from '../../../lib/latches/counter.service.js';
import { LatchService } from '../../../lib/latches/latch.service.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';

/** Imported on demand, because the drivers dominate the startup time. */
const BACKENDS: Readonly<Record<string, (target: string) => Promise<LockBackend>>> = {
  etcd: async (url) => (await import('../../../lib/backends/etcd/index.js')).etcd(url),
  // Writes that contend for one document can take seconds on a busy machine, so this must exceed `callTimeout`.
  mongodb: async (url) =>
    (await import('../../../lib/backends/mongodb/index.js')).mongodb(url, { requestTimeout: '30s' }),
  mysql: async (url) => (await import('../../../lib/backends/mysql/index.js')).mysql(url),
  postgres: async (url) =>
    (await import('../../../lib/backends/postgres/index.js')).postgres(url, { schema: 'public' }),
  zookeeper: async (url) => (await import('../../../lib/backends/zookeeper/index.js')).zookeeper(url),
  redis: async (url) => (await import('../../../lib/backends/redis/index.js')).redis(url),
  'redis-by': async (options) =>
    (await import('../../../lib/backends/redis/index.js')).redis(JSON.parse(options) as RedisOptions),
};

const [kind = '', target = '', prefix = '', verb = '', number = ''] = process.argv.slice(2);
const make = BACKENDS[kind];
if (!make) throw new Error(`There is no backend ${kind}.`);
const locks = new LockService(await make(target), { prefix, callTimeout: '20s', startTimeout: '60s' });

function report(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function work(): Promise<void> {
  const [latches, counters] = [new LatchService(locks), new CounterService(locks)];
  for (let turn = 0; turn < Number(number); turn++) {
    const { first } = await counters.reserve('ids', 1_000);
    report(String(first));
    await latches.countDown('work');
  }
}

async function meet(): Promise<void> {
  const barriers = new BarrierService(locks);
  const meeting = barriers.wait('phase', { parties: Number(number), timeout: '60s', ttl: '1s' });
  // a later response proves that the arrival was registered
  await barriers.reset('phase', 1);
  report('there');
  const { round } = await meeting;
  report(String(round));
}

async function contend(): Promise<void> {
  const [latches, counters] = [new LatchService(locks), new CounterService(locks)];
  await new BarrierService(locks).wait('start', { parties: Number(number), timeout: '3m' });
  for (let turn = 0; turn < 10; turn++) report(String(await counters.add('sum')));
  for (let turn = 0; turn < 10; turn++) await latches.countDown('work');
}

await locks.start();
if (verb === 'work') await work();
else if (verb === 'contend') await contend();
else await meet();
await locks.stop();
