import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { runCommandLine } from '../../lib/cli/run.js';
import { RedisServer } from '../support/servers/redis-server.js';

const days = { within: '3d' } as const;
let server: RedisServer;
let locks: LockService;

beforeAll(async () => {
  Logger.overrideLogger(false);
  server = await RedisServer.start();
  locks = new LockService(redis(server.url), { prefix: 'shop', identity: 'web-1', callTimeout: '20s' });
});
afterAll(async () => {
  await locks.stop();
  await server.stop();
});

async function run(line: string, answer = ''): Promise<[code: number, output: string]> {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const terminal = {
    input: Readable.from([answer]),
    output,
    notes,
    environment: { INTERLOCK_URL: server.url },
  };
  const code = await runCommandLine([...line.split(' '), '--prefix', 'shop'], terminal);
  return [code, (await text(output.end())).trim()];
}

test('an operator sees a marker only on request, and clears it after confirmation', async () => {
  await locks.once('webhook:7', days, () => undefined);
  expect(await run('ls --json')).toEqual([0, '[]']);
  expect(await run('inspect-once webhook:7')).toEqual([
    0,
    '"webhook:7" was done by web-1; its marker expires in 72 h.',
  ]);
  expect(JSON.parse((await run('inspect-once webhook:7 --json'))[1])).toMatchObject({
    key: 'webhook:7',
    state: 'done',
  });

  expect(await run('clear-once webhook:7', 'n\n')).toEqual([1, 'Nothing was cleared.']);
  expect(await run('clear-once webhook:7', 'y\n')).toEqual([0, '"webhook:7" was cleared.']);
  expect(await run('clear-once webhook:7 --yes')).toEqual([
    1,
    '"webhook:7" is neither running nor done under the prefix "shop".',
  ]);
  expect(await locks.once('webhook:7', days, () => 'ran')).toBe('ran');
});

test('a running call is evicted only with --force', async () => {
  await locks.once('webhook:8', days, async () => {
    expect(await run('clear-once webhook:8 --yes')).toEqual([
      1,
      expect.stringContaining('is running on web-1. Add --force'),
    ]);
    expect(await run('clear-once webhook:8 --yes --force')).toEqual([0, '"webhook:8" was cleared.']);
    expect(await locks.inspectOnce('webhook:8')).toBeNull();
  });
});
