import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { inTime } from './in-time.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { RedisServer } from '../support/servers/redis-server.js';

let server: RedisServer;
let locks: LockService;
let queues: QueueService;

beforeAll(async () => {
  server = await RedisServer.start();
  locks = new LockService(redis(server.url));
  queues = new QueueService(locks, { maxDeliveries: 1 });
});

afterAll(async () => {
  queues.onApplicationShutdown();
  await locks.stop();
  await server.stop();
});

async function run(line: string, answer = '') {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const texts = [text(output), text(notes)] as const;
  const environment = { INTERLOCK_URL: server.url };
  const code = await runCommandLine(line.split(' '), {
    input: Readable.from([answer]),
    output,
    notes,
    environment,
  });
  output.end();
  notes.end();
  return inTime({ code, output: await texts[0], notes: await texts[1] });
}

async function deadLetter(queue: string, data: unknown = {}): Promise<string> {
  const { id } = await queues.push(queue, data);
  await (await queues.take(queue))?.nack({ error: new Error('mailbox full \u001b[31m') });
  return id;
}

it('lists dead letters in pages, with their errors and without control characters', async () => {
  expect(await run('dead mail')).toMatchObject({
    code: 0,
    output:
      'No dead letters found in "mail" under the prefix "interlock" (the default; choose another with --prefix).\n',
  });
  for (let nth = 0; nth <= 100; nth++) await deadLetter('mail', nth);
  const { output, notes } = await run('dead mail');
  expect(output.match(/mailbox full/g)).toHaveLength(100);
  expect(output).not.toContain('\u001b');
  const next = await run(`dead mail --json ${/--cursor=\S+/.exec(notes)?.[0]}`);
  expect(JSON.parse(next.output)).toMatchObject({ messages: [{ data: 100, death: { deliveries: 1 } }] });
});

it('retries one dead letter, once', async () => {
  await deadLetter('photos');
  const id = await deadLetter('photos');
  expect((await run(`retry-dead photos ${id}`)).code).toBe(0);
  expect((await run(`retry-dead photos ${id}`)).code).toBe(1);
  expect(await queues.inspect('photos')).toMatchObject({ waiting: 1, dead: 1 });
  expect(await queues.pop('photos')).toMatchObject({ id });
});

it('deletes a dead letter only after confirmation', async () => {
  const [first, second] = [await deadLetter('films'), await deadLetter('films')];
  expect((await run(`delete-dead films ${first}`)).code).toBe(1);
  expect((await run(`delete-dead films ${first}`, 'y\n')).code).toBe(0);
  expect((await run(`delete-dead films ${second} --yes`)).code).toBe(0);
  expect(await queues.inspect('films')).toMatchObject({ waiting: 0, dead: 0 });
});

it('accepts an ID that starts with a dash', async () => {
  const { output } = await run('retry-dead mail -hv3_abcdefg-1 --json');
  expect(JSON.parse(output)).toEqual({ queue: 'mail', id: '-hv3_abcdefg-1', retried: false });
});

it.each(['dead', 'dead mail:dead', 'retry-dead mail', 'delete-dead mail a b'])(
  'rejects "%s"',
  async (line) => {
    expect((await run(line)).code).toBe(2);
  },
);
