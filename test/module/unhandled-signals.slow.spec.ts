/** SIGTERM and SIGINT in an application that has not enabled Nest's shutdown hooks. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockModule, LockService } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { TestProcess } from '../support/processes/test-process.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until, untilReady } from '../support/until.js';

const PROGRAM = 'test/module/unhandled-signals-child';
const UNSHARE = ['unshare', '--user', '--map-root-user', '--pid', '--fork', '--kill-child'];

let library: CompiledLibrary;
let server: RedisServer;
let observer: LockService;
let running: TestProcess | undefined;

beforeAll(async () => {
  [library, server] = await Promise.all([CompiledLibrary.make(PROGRAM), RedisServer.start()]);
  observer = new LockService(redis(server.url), { prefix: 'shop' });
  await observer.onModuleInit();
});
afterEach(async () => {
  await running?.kill();
  for (const key of await heldKeys()) await observer.forceRelease(key);
});
afterAll(async () => {
  await observer.onApplicationShutdown();
  await Promise.all([library[Symbol.asyncDispose](), server[Symbol.asyncDispose]()]);
});

async function heldKeys(): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of observer.list()) keys.push(key);
  return keys;
}

async function start(variant = '', launcher: readonly string[] = []) {
  const [command, ...args] = [...launcher, process.execPath, library.pathOf(PROGRAM), server.url, variant];
  const child = spawn(command, args, {
    env: { ...process.env, NODE_OPTIONS: '' },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  running = new TestProcess(child);
  const ended = once(child, 'close').then(([code, signal]: unknown[]) => code ?? signal);
  const lines: string[] = [];
  running.onLine((line) => lines.push(line));
  const urlOf = (): string | undefined => lines.find((line) => line.startsWith('http'));
  await untilReady(() => lines.includes('job started') && urlOf() !== undefined, 'the job to start');
  const children = `/proc/${child.pid}/task/${child.pid}/children`;
  const pid = launcher.length === 0 ? child.pid! : Number(readFileSync(children, 'utf8'));
  return {
    lines,
    ended,
    url: urlOf()!,
    signal: (name: NodeJS.Signals) => process.kill(pid, name),
    draining: () => until(() => lines.includes('closed'), 'the drain has begun'),
    finishWork: () => child.stdin.write('\n'),
  };
}

test.each(['SIGTERM', 'SIGINT'] as const)(
  '%s lets the job finish and hands off, calls no hook, and then ends the process',
  async (signal) => {
    const app = await start();
    expect(await heldKeys()).toContain('leader:default');
    app.signal(signal);
    await app.draining();
    await expect(fetch(app.url, { method: 'POST' })).rejects.toThrow();
    app.finishWork();
    expect([await app.ended, await heldKeys()]).toEqual([signal, []]);
    expect(app.lines.slice(2)).toEqual(['closed', 'job finished']);
  },
);

test('a second signal ends the process at once', async () => {
  const app = await start();
  app.signal('SIGTERM');
  await app.draining();
  app.signal('SIGINT');
  expect(await app.ended).toBe('SIGINT');
});

test.each([
  ['earlier', 7],
  ['later', 7],
  ['counting', 'SIGTERM'],
])('the signal is left to the listener that is %s', async (variant, end) => {
  const app = await start(variant);
  app.signal('SIGTERM');
  expect([await app.ended, app.lines.slice(2)]).toEqual([end, []]);
});

test('a listener that is added during the drain gets the signal after it', async () => {
  const app = await start('during');
  app.signal('SIGTERM');
  await app.draining();
  app.finishWork();
  expect([await app.ended, await heldKeys()]).toEqual([7, []]);
});

test('the shutdown hooks run once, and end the process', async () => {
  const app = await start('hooks');
  app.signal('SIGTERM');
  app.finishWork();
  expect([await app.ended, app.lines.filter((line) => line === 'hook')]).toEqual(['SIGTERM', ['hook']]);
});

test('an event that code emits is no signal', async () => {
  const app = await start('emitted');
  const response = fetch(app.url, { method: 'POST' });
  await until(() => app.lines.includes('request started'), 'the request is at work');
  app.finishWork();
  expect((await response).status).toBe(201);
});

test('the first process of a container answers its requests, and exits', async () => {
  const app = await start('', UNSHARE);
  const response = fetch(app.url, { method: 'POST', headers: { connection: 'close' } });
  await until(() => app.lines.includes('request started'), 'the request is at work');
  app.signal('SIGTERM');
  await app.draining();
  app.finishWork();
  expect([(await response).status, await app.ended, await heldKeys()]).toEqual([201, 143, []]);
});

test('a second signal ends the first process of a container at once', async () => {
  const app = await start('', UNSHARE);
  app.signal('SIGTERM');
  await app.draining();
  app.signal('SIGINT');
  expect(await app.ended).toBe(130);
});

test('many applications share one listener, which the last one removes', async () => {
  const counts = (): number[] =>
    ['SIGTERM', 'SIGINT', 'newListener'].map((name) => process.listenerCount(name));
  const before = counts();
  const apps = [];
  for (let count = 0; count < 12; count++)
    apps.push(await (await Test.createTestingModule({ imports: [LockModule.forRoot()] }).compile()).init());
  expect(counts()).toEqual(before.map((count) => count + 1));
  for (const app of apps) await app.close();
  expect(counts()).toEqual(before);
});

test('a call that the drain would refuse does not return to the worker of another library', async () => {
  const app = await start('worker');
  app.signal('SIGTERM');
  await app.draining();
  app.finishWork();
  expect([await app.ended, app.lines.includes('returned')]).toEqual(['SIGTERM', false]);
});
