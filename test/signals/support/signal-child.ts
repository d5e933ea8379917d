/**
 * A program that waits for signals and may be killed meanwhile. It is run as JavaScript, or, by hand:
 *
 *     node --import ./scripts/ts.mjs test/signals/support/signal-child.ts '{"url":"redis://…"}' <prefix> <name> <count>
 *
 * It reports events in lines of JSON.
 */
import { Logger } from '@nestjs/common';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis } from '../../../lib/backends/redis/index.js';
import type { RedisOptions } from '../../../lib/backends/redis/client/redis-client.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { SignalService } from '../../../lib/signals/signal.service.js';

// log lines are not JSON
Logger.overrideLogger(false);

const [target = '', prefix = '', name = '', count = '1'] = process.argv.slice(2);
const locks = new LockService(backend(JSON.parse(target) as RedisOptions & { url?: string }), {
  prefix,
  ttl: 1_000,
});
const signals = new SignalService(locks);

function backend({ url, ...options }: RedisOptions & { url?: string }): LockBackend {
  if (url?.startsWith('postgres:')) return postgres(url, { schema: 'public', max: 3 });
  if (url?.startsWith('mysql:')) return mysql(url, { connectionLimit: 3 });
  return url === undefined ? redis(options) : redis(url, options);
}

function report(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

const waits = Array.from({ length: Number(count) }, () => signals.wait(name, { timeout: '1m' }));
// once this wait is registered, so are the earlier ones
await signals.tryWait('nothing', { timeout: 0 });
report({ waiting: waits.length });
await Promise.all(
  waits.map((wait) => wait.then(report, (error: unknown) => report({ name: '', data: String(error) }))),
);
await signals.stop();
await locks.stop();
