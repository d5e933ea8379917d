/** Backend options that are valid, but not what their author meant. The warnings need no lock server. */
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockModule, memory, type LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis, redlock } from 'nestjs-interlock/redis';
import { recordLog } from '../../support/apps/log-recorder.js';

const lines = recordLog();
const servers = [0, 1, 2].map(() => createServer((socket) => socket.destroy()));
const url = (scheme: string, nth = 0): string =>
  `${scheme}://127.0.0.1:${(servers[nth]!.address() as AddressInfo).port}/0`;

beforeAll(() => Promise.all(servers.map((server) => once(server.listen(0, '127.0.0.1'), 'listening'))));
afterAll(() => Promise.all(servers.map((server) => once(server.close(), 'close'))));

async function warningsOf(backend: LockBackend): Promise<string[]> {
  const root = LockModule.forRoot({
    backend,
    prefix: 'interlock',
    startWithoutServer: true,
    startTimeout: '50ms',
  });
  const app = await (await Test.createTestingModule({ imports: [root] }).compile()).init();
  await app.close();
  return lines.warn.splice(0).filter((line) => line.includes(' of the backend is '));
}

it.each<[string, string, (options: Record<string, string>) => LockBackend]>([
  ['lockDelay', 'memory', memory],
  ['lockDelay', 'redis', (options) => redis(url('redis'), options)],
  ['replicaTimeout', 'redis', (options) => redis({ url: url('redis'), ...options })],
  [
    'maxTtl',
    'redlock',
    (options) => redlock({ nodes: servers.map((_, nth) => url('redis', nth)), ...options }),
  ],
  ['lockDelay', 'postgres', (options) => postgres(url('postgres'), { schema: 'public', ...options })],
  ['lockDelay', 'mysql', (options) => mysql(url('mysql'), options)],
  ['lockDelay', 'mongodb', (options) => mongodb(url('mongodb'), { requestTimeout: 100, ...options })],
])('names a capital M in the %s of %s()', async (name, _, create) => {
  expect(await warningsOf(create({ [name]: '1M' }))).toEqual([
    expect.stringContaining(`The ${name} of the backend is '1M'`),
  ]);
  expect(await warningsOf(create({ [name]: '1m' }))).toEqual([]);
});

it('accepts a short lockDelay that has its unit', async () => {
  expect(await warningsOf(memory({ lockDelay: '50ms' }))).toEqual([]);
});
