/** Listing by the beginning of keys that are stored in a shortened form. */
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, expect, test } from '@jest/globals';
import { LockService, memory, MemoryServer, type LockBackend, type LockSettings } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { runCommandLine } from '../../lib/cli/run.js';
import { canonicalKey } from '../../lib/common/input/key.js';
import { BACKENDS } from '../locks/once/backend-targets.js';
import { SERVERS } from '../locks/once/servers.js';
import { closeLater } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { Gate } from '../support/gate.js';
import { until } from '../support/until.js';
import { variants } from '../support/variants.js';

const log = recordLog();
const TENANT = 'tenant:0b9f6c1e-52f1-4a57-9c0e-6f1d3c2b7a10';
/** Each prefix with its key, and another key whose shortened form begins in the same way. */
const CASES = [
  ['user:auth0|', 'user:auth0|7', 'user:auth0+7'],
  ['订单:', '订单:7', '用户:7'],
  [`${TENANT}:`, `${TENANT}:Q1 report`, `${TENANT}0:Q1 report`],
  ['a~b', 'a~b1', 'a b1'],
] as const;

function open(backend: LockBackend, settings: LockSettings): LockService {
  const locks = new LockService(backend, { prefix: 'interlock', ...settings });
  closeLater({ close: () => locks.stop() });
  return locks;
}

async function listed(locks: LockService, prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of locks.list(prefix)) keys.push(key);
  return keys;
}

const stored = (key: string): string => canonicalKey('', key).slice(1);

describe.each([
  'redis',
  ...variants(['postgres', 'mysql', 'mongodb', 'redlock', 'zookeeper', 'etcd'] as const),
] as const)('on %s', (name) => {
  test('another instance lists exactly the keys with the prefix', async () => {
    const server = await SERVERS[name]();
    closeLater({ close: () => server.stop() });
    const settings = { callTimeout: '20s', startTimeout: '1m' };
    const [holder, reader] = [1, 2].map(() => open(BACKENDS[name](server.url), settings)) as [
      LockService,
      LockService,
    ];
    for (const [, ...keys] of CASES) await holder.acquire(keys);
    for (const [prefix, key] of CASES) {
      await until(async () => (await listed(reader, prefix)).length > 0, `the name of ${key}`);
      expect(await listed(reader, prefix)).toEqual([stored(key)]);
    }
  });
});

describe('before a holder has reported its keys', () => {
  function pair(): [LockService, LockService] {
    const clock = new ManualClock();
    const server = new MemoryServer({ clock });
    return [open(memory({ server }), { clock }), open(memory({ server }), { clock })];
  }

  test.each(CASES)('its own service finds them under %s', async (prefix, key, other) => {
    const [holder] = pair();
    await holder.acquire([key, other]);
    expect([await listed(holder, prefix), log.warn]).toEqual([[stored(key)], []]);
  });

  test('another service warns once of the keys that may match', async () => {
    const [holder, reader] = pair();
    await holder.acquire('sms:+49151');
    expect([await listed(reader, 'sms:+49'), await listed(reader, 'sms:+49')]).toEqual([[], []]);
    await listed(reader, 'sms:+491');
    expect(log.warn).toEqual([expect.stringContaining(stored('sms:+49151'))]);
  });

  test.each([
    ['sms:', 1],
    ['sms:+49151', 1],
    [stored('sms:+49151').slice(0, 20), 1],
    ['sms:+33', 0],
  ])('the prefix %s needs no name, and causes no warning', async (prefix, count) => {
    const [holder, reader] = pair();
    await holder.acquire('sms:+49151');
    expect([(await listed(reader, prefix)).length, log.warn]).toEqual([count, []]);
  });

  test('a single flight is found by its key', async () => {
    const [holder] = pair();
    const [started, loaded] = [new Gate(), new Gate()];
    const flight = holder.singleFlight(
      'sms:+49151',
      { cached: () => undefined },
      () => (started.open(), loaded.opened),
    );
    await started.opened;
    expect(await listed(holder, '~flight:sms:+49')).toHaveLength(1);
    loaded.open();
    await flight;
  });
});

test('ls names the keys that it cannot match', async () => {
  const server = await SERVERS.redis();
  closeLater({ close: () => server.stop() });
  // Its clock does not advance, so it never reports.
  await open(BACKENDS.redis(server.url), { clock: new ManualClock(), ttl: '10m' }).acquire('sms:+49151');
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const terminal = {
    input: Readable.from([]),
    output,
    notes,
    environment: { INTERLOCK_URL: server.url, INTERLOCK_PREFIX: 'interlock' },
  };
  expect(await runCommandLine(['ls', 'sms:+49'], terminal)).toBe(0);
  expect(await text(output.end())).toContain('No locks starting with "sms:+49" are known to have holders');
  expect(await text(notes.end())).toContain(stored('sms:+49151'));
});
