/**
 * A program that works with latches, barriers and counters on a server, and may be killed meanwhile. It reports events
 * in lines.
 *
 *     node --import ./scripts/ts.mjs test/latches/support/latch-child.ts redis <url> <prefix> work <times>
 *     node --import ./scripts/ts.mjs test/latches/support/latch-child.ts redis <url> <prefix> meet <parties>
 */
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis, type RedisOptions } from '../../../lib/backends/redis/index.js';
import { BarrierService } from '../../../lib/latches/barrier.service.js';
import { CounterService } from '../../../lib/latches/counter.service.js';
import { LatchService } from '../../../lib/latches/latch.service.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';

const BACKENDS: Readonly<Record<string, (target: string) => LockBackend>> = {
  mysql: (url) => mysql(url),
  postgres: (url) => postgres(url),
  redis: (url) => redis(url),
  'redis-by': (options) => redis(JSON.parse(options) as RedisOptions),
};

const [kind = '', target = '', prefix = '', verb = '', number = ''] = process.argv.slice(2);
const make = BACKENDS[kind];
if (!make) throw new Error(`There is no backend ${kind}.`);
const locks = new LockService(make(target), { prefix, callTimeout: '5s' });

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

await locks.start();
if (verb === 'work') await work();
else await meet();
await locks.stop();
