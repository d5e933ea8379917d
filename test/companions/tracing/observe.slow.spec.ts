import { expect, test } from '@jest/globals';
import { publicPostgres } from '../../support/backends/public-postgres.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { until } from '../../support/until.js';
import type { Replica } from '../replica.js';
import { post, rollOut, useProgram, useRedis, useServer } from '../roll-out.js';

const POLL_INTERVAL_MS = 100;

const server = useRedis();
const database = useServer(() => PostgresServer.start(), publicPostgres);
const start = useProgram('tracing/observe-app');

/** The calls, or the batches of telemetry, of all the given instances. */
async function read(path: 'calls' | 'telemetry', ...replicas: Replica[]): Promise<string[]> {
  const lists = replicas.map(async ({ url }) => (await fetch(`${url}/${path}`)).json());
  return ((await Promise.all(lists)) as string[][]).flat();
}

function untilSeen(check: () => Promise<boolean>, what: string): Promise<void> {
  return until(check, what, undefined, POLL_INTERVAL_MS);
}

test('under @nestjs/observe, a locked method finishes during shutdown and its waiter follows', async () => {
  await rollOut(
    server.locks,
    () => start(server.url),
    ({ url }) => post(`${url}/orders/7/pay`),
  );
});

test('under @nestjs/observe, transactions retain locks, listeners do not inherit them, and calls are traced', async () => {
  const replica = await start(database.url);
  for (const library of ['prisma', 'typeorm']) {
    const holdersBeforeCommit = await post(`${replica.url}/transactions/${library}`);
    expect({ library, holdersBeforeCommit }).toEqual({ library, holdersBeforeCommit: 1 });
    await until(
      async () => !(await database.locks.inspect(`stock:${library}`)),
      'the commit releases the lock',
    );
  }
  expect(await post(`${replica.url}/events`)).toEqual({ isInsideLock: false });
  const isTraced = async () =>
    (await read('telemetry', replica)).join().includes('"c":"Stock","m":"reserve"');
  await untilSeen(isTraced, 'the collector receives a span of the proxied provider');
});

test('under @nestjs/observe, webhooks, jobs, messages and elections run on one of two instances', async () => {
  const replicas = [await start(server.url), await start(server.url)] as const;
  await Promise.all(replicas.map(({ url }) => post(`${url}/webhooks/1`)));
  await post(`${replicas[0].url}/background`);
  const expected = ['alert export:1 failed', 'elected', 'mail ada', 'webhook 1'];
  const isTick = (call: string) => call.startsWith('tick ');
  await untilSeen(async () => {
    const calls = await read('calls', ...replicas);
    return calls.filter(isTick).length > 3 && expected.every((call) => calls.includes(call));
  }, 'some ticks and all other calls have run');

  const calls = await read('calls', ...replicas);
  expect(calls).toEqual([...new Set(calls)]);
  expect(calls).not.toContain('tick unlocked');

  const isLeader = async (replica: Replica) => (await read('calls', replica)).includes('elected');
  const [leader, follower] = (await isLeader(replicas[0])) ? replicas : [replicas[1], replicas[0]];
  await leader.close();
  await untilSeen(() => isLeader(follower), 'the other instance is elected');
});
