/**
 * A child process that acquires locks and may be killed at any time. Arguments:
 *
 *     <backend> <url> <prefix> hold <key> <ttlMs>
 *     <backend> <url> <prefix> work <key> <rounds>
 *     <backend> <url> <prefix> crowd <key> <rounds for each of four callers>
 *
 * To run it manually, use `node --import ./scripts/ts.mjs`. It prints JSON lines with timestamps from `process.hrtime`,
 * which is shared by all processes of a machine.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { mongodb } from '../../../lib/backends/mongodb/index.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis, redlock } from '../../../lib/backends/redis/index.js';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';
import { Locks } from '../../../lib/core/locks.js';
import type { LockOptions } from '../../../lib/core/input/options.js';

/** An interval during which this process believed that it held the key. */
export interface HoldInterval {
  readonly fence: string;
  readonly enteredNs: string;
  readonly leftNs: string;
}

const BACKENDS: Readonly<Record<string, (target: string) => LockBackend>> = {
  etcd: (url) => etcd(url),
  mongodb: (url) => mongodb(url),
  mysql: (url) => mysql(url),
  'mysql-1': (url) => mysql(url, { connectionLimit: 1 }),
  postgres: (url) => postgres(url, { schema: 'public' }),
  'postgres-1': (url) => postgres(url, { schema: 'public', max: 1 }),
  redis: (url) => redis(url),
  redlock: (urls) => redlock({ nodes: urls.split(','), durable: true }),
  zookeeper: (url) => zookeeper(url),
};

const [kind = '', target = '', prefix = '', verb = '', key = '', number = ''] = process.argv.slice(2);
const make = BACKENDS[kind];
if (!make) throw new Error(`There is no backend ${kind}.`);
const locks = new Locks(make(target), { prefix });

function emit(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

async function hold(): Promise<void> {
  const lease = await locks.acquire(key, { ttl: Number(number) });
  emit({ held: lease.fence.toString() });
  // Wait to be killed.
  await sleep(60_000);
}

async function work(options: LockOptions = {}): Promise<void> {
  for (let turn = 0; turn < Number(number); turn++) {
    await locks.using(key, { wait: '20s', ttl: '2s', ...options }, async (lease) => {
      const enteredNs = process.hrtime.bigint();
      await sleep(turn % 3);
      lease.assertHeld();
      const leftNs = process.hrtime.bigint();
      emit({
        fence: `${lease.fence}`,
        enteredNs: `${enteredNs}`,
        leftNs: `${leftNs}`,
      } satisfies HoldInterval);
    });
  }
}

if (verb === 'hold') await hold();
await locks.start();
emit({ ready: true });
if (verb === 'crowd') await Promise.all(Array.from({ length: 4 }, () => work({ localHandoff: '5ms' })));
else await work();
await locks.stop();
