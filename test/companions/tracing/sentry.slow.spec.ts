import { expect, test } from '@jest/globals';
import { until } from '../../support/until.js';
import { post, rollOut, useProgram, useRedis } from '../roll-out.js';

const server = useRedis();
const start = useProgram('tracing/sentry-app', 'tracing/sentry-first.mjs');

test('locked listeners work when instrumented by Sentry', async () => {
  await rollOut(
    server.locks,
    () => start(server.url),
    ({ url }) => post(`${url}/orders/7/pay`),
  );
});

test("Sentry's filter answers the lock errors that the module passes to it", async () => {
  const response = await fetch(`${(await start(server.url)).url}/orders/outage`);
  expect([response.status, response.headers.get('retry-after'), await response.json()]).toEqual([
    503,
    '1',
    expect.objectContaining({ code: 'LOCK_UNAVAILABLE' }),
  ]);
});

test('a job instrumented by Sentry runs on one of two instances', async () => {
  const replicas = await Promise.all([start(server.url), start(server.url)]);
  const ticks = async () => {
    const lists = replicas.map(async ({ url }) => (await fetch(`${url}/orders/ticks`)).json());
    return ((await Promise.all(lists)) as string[][]).flat();
  };
  await until(async () => (await ticks()).length > 3, 'some ticks are over');
  const ran = await ticks();
  expect(new Set(ran).size).toBe(ran.length);
  expect(ran).not.toContain('unlocked');
});
