/**
 * A process that may be killed at any time. Arguments:
 *
 *     <backend> <url> once <journal> <keys>   works until every key is done
 *     <backend> <url> load                    starts a load that never ends
 *
 * The journal gets one line per step, `<step> <key> <pid>`. Appending is atomic, so it orders the steps of all processes.
 */
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Logger } from '@nestjs/common';
import { LockTimeoutError, LockUnavailableError } from '../../../lib/common/errors/errors.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { BACKENDS, type BackendName } from './backend-targets.js';

const CONCURRENCY = 4;
const FAILURE = new Error('the work failed');

const [name, url = '', verb, journal = '', keys] = process.argv.slice(2);
const locks = new LockService(BACKENDS[name as BackendName](url), {
  prefix: 'interlock',
  callTimeout: '5s',
  startTimeout: '1m',
});
const pending = Array.from({ length: Number(keys) }, (_, nth) => `key:${nth}`);

function note(step: string, key: string): void {
  appendFileSync(journal, `${step} ${key} ${process.pid}\n`);
}

async function work(key: string): Promise<'returned'> {
  note('started', key);
  await sleep(Math.random() * 400);
  if (Math.random() < 0.2) {
    note('failed', key);
    throw FAILURE;
  }
  note('finished', key);
  return 'returned';
}

async function deliver(): Promise<void> {
  for (let key = pending.shift(); key !== undefined; key = pending.shift()) {
    const current = key;
    try {
      const options = { within: '1h', ttl: '4s', wait: '300ms', onDuplicate: () => 'duplicate' };
      note(await locks.once(key, options, () => work(current)), key);
    } catch (error) {
      // on a busy machine, the first response may take longer than the wait
      const didNotRun = error instanceof LockTimeoutError || error instanceof LockUnavailableError;
      if (error !== FAILURE && !didNotRun) throw error;
      pending.push(key);
    }
  }
}

// nothing reads the output of a worker, which would block on a full pipe
Logger.overrideLogger(false);
await locks.start();
if (verb === 'once') {
  await Promise.all(Array.from({ length: CONCURRENCY }, deliver));
} else {
  await locks.singleFlight('report', { cached: () => null, ttl: '4s' }, () => {
    process.stdout.write('loading\n');
    return sleep(600_000);
  });
}
await locks.stop();
