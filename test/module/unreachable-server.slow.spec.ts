/** Nest's testing logger prints only errors, so a test whose server is stopped needs one before its hook times out. */
import { expect, test } from '@jest/globals';
import { BackendError, ManualClock } from 'nestjs-interlock/testing';
import { LockService, memory } from 'nestjs-interlock';
import { BACKENDS, type BackendName } from '../locks/once/backend-targets.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { changed } from '../support/apps/rig.js';
import { freePort } from '../support/network/ports.js';
import { until } from '../support/until.js';

const log = recordLog();

const URLS: Record<Exclude<BackendName, 'memory'>, (addresses: string[]) => string> = {
  redis: ([address]) => `redis://${address}`,
  redlock: (addresses) => addresses.map((address) => `redis://${address}`).join(),
  postgres: ([address]) => `postgres://app@${address}/shop`,
  mysql: ([address]) => `mysql://app@${address}/shop`,
  mongodb: ([address]) => `mongodb://${address}/shop`,
  zookeeper: ([address]) => `${address}`,
  etcd: ([address]) => `http://${address}`,
};

test('each backend logs an error that names its stopped server while startup still waits', async () => {
  const addresses = await Promise.all([1, 2, 3].map(async () => `127.0.0.1:${await freePort()}`));
  const names = Object.keys(URLS) as (keyof typeof URLS)[];
  const services = names.map(
    (name) =>
      new LockService(BACKENDS[name](URLS[name](addresses)), { prefix: 'interlock', startTimeout: '5m' }),
  );
  const starts = Promise.allSettled(services.map((locks) => locks.onModuleInit()));
  try {
    await until(() => log.error.length >= names.length, 'the errors');
    for (const name of names)
      expect(log.error).toContainEqual(
        expect.stringMatching(`^The lock server \\(${name}\\) is unavailable.*127.0.0.1`),
      );
  } finally {
    await Promise.all([...services.map((locks) => locks.stop()), starts]);
  }
});

test.each([
  [1_500, 0],
  [9_000, 1],
])(
  'a server that arrives after %d ms causes %d errors within the 5 s of a hook, and no more',
  async (absentMs, errors) => {
    const clock = new ManualClock();
    const inner = memory();
    const refusal = new BackendError('connect ECONNREFUSED', 'unknown');
    const backend = changed(inner, {
      start: (context) => (clock.now() < absentMs ? Promise.reject(refusal) : inner.start(context)),
    });
    const locks = new LockService(backend, { prefix: 'interlock', clock, startTimeout: '1m' });
    const starting = locks.onModuleInit();
    await clock.advance(4_000);
    expect(log.error).toHaveLength(errors);
    await clock.advance(7_000);
    await starting;
    await locks.stop();
    expect(log.error).toHaveLength(errors);
  },
);
