/** Markers under Redis's `replicas` setting. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';

let primary: RedisServer;
let replica: RedisServer;
let locks: LockService;

Logger.overrideLogger(false);
const warn = jest.spyOn(Logger.prototype, 'warn');
const isReported = (key: string): boolean =>
  warn.mock.calls.some(([line]) => String(line).includes(`"${key}" is not recorded as done`));
const detach = (server: RedisServer): Promise<unknown> => server.call('REPLICAOF', 'NO', 'ONE');
const isMarkedOnReplica = async (key: string): Promise<boolean> =>
  Number(await replica.call('PTTL', `{interlock~once:${key}}`)) > 3_600_000;

async function follow(follower: RedisServer, leader: RedisServer): Promise<void> {
  await follower.call('REPLICAOF', '127.0.0.1', leader.port);
  const isUp = async (): Promise<boolean> =>
    (await follower.info('replication')).get('master_link_status') === 'up';
  await untilReady(isUp, 'the replication');
}

beforeAll(async () => {
  primary = await RedisServer.start('--repl-diskless-sync-delay', '0');
  replica = await RedisServer.start('--repl-diskless-sync-delay', '0');
  await follow(replica, primary);
  locks = new LockService(redis(primary.url, { replicas: 1 }), {
    prefix: 'interlock',
    ttl: '3s',
    wait: '1m',
  });
  await locks.start();
});
afterAll(async () => {
  await locks.stop();
  await Promise.all([primary.stop(), replica.stop()]);
});

test('a marker that a failover loses is written again', async () => {
  await locks.once('lost', { within: '1d' }, () => detach(replica));
  // The client's address now leads to the data of the promoted replica.
  await follow(primary, replica);
  await detach(primary);
  await follow(replica, primary);
  await until(() => isMarkedOnReplica('lost'), 'the new marker');
  expect(isReported('lost')).toBe(false);
});

test('a marker that no replica ever confirms is reported', async () => {
  await locks.once('alone', { within: '1d' }, () => detach(replica));
  await locks.onApplicationShutdown();
  await until(() => isReported('alone'), 'the warning');
});
