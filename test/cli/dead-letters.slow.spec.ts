import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockService, LockUnavailableError } from 'nestjs-interlock';
import { QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { inTime } from './in-time.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { FaultProxy, nth } from '../support/network/fault-proxy.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';

let server: RedisServer;
let locks: LockService;
let queues: QueueService;

beforeAll(async () => {
  server = await RedisServer.start();
  locks = new LockService(redis(server.url), { prefix: 'interlock' });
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
  const environment = { INTERLOCK_URL: server.url, INTERLOCK_PREFIX: 'interlock' };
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

/** Selects the script that deletes a full batch. */
const isPurgeOf = (queue: string) => (words: readonly string[]) =>
  words[0] === 'evalsha' && words.join().includes(queue) && words.includes('100');

it('lists dead letters in pages, with their errors and without control characters', async () => {
  expect(await run('dead mail')).toMatchObject({
    code: 0,
    output: 'No dead letters found in "mail" under the prefix "interlock".\n',
  });
  for (let data = 0; data <= 100; data++) await deadLetter('mail', data);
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

it('lists queues and the messages in each state', async () => {
  for (const data of [1, 2]) await queues.push('orders', data, { key: 'ann\u001b' });
  await queues.push('orders', 3, { delay: '1h' });
  await using message = await queues.take('orders');
  expect((await run('queues')).output).toMatch(/^orders +1 +1 +1 +0 +active$/m);
  expect((await run('messages orders')).output).toMatch(
    /ann\\u001b +0 +behind an earlier message of its key\n$/,
  );
  expect((await run('messages orders --state delayed')).output).toMatch(/due in \d+ s\n$/);
  expect(JSON.parse((await run('messages orders --state in-flight --json')).output)).toMatchObject({
    messages: [{ id: message?.id, data: 1 }],
  });
  expect((await run('queues --prefix other')).output).toBe('No queues found under the prefix "other".\n');
});

it('rejects a message only after confirmation, and redrives it', async () => {
  const { id } = await queues.push('reminders', 1, { delay: '1h' });
  expect((await run(`reject reminders ${id}`)).code).toBe(1);
  const { output } = await run(`reject reminders ${id} --json`, 'y\n');
  expect(JSON.parse(output)).toEqual({ queue: 'reminders', id, rejected: true });
  expect((await run(`reject reminders ${id} --yes`)).code).toBe(1);
  expect((await run('messages reminders --state dead')).output).toMatch(/rejected by .* at a terminal/);
  expect(await run('redrive reminders')).toMatchObject({
    code: 0,
    output: 'Moved 1 dead letter back to "reminders".\n',
  });
  expect((await run('redrive reminders')).code).toBe(1);
});

it('pauses and resumes a queue, and points out a name without messages', async () => {
  await queues.push('labels', 1);
  expect(await run('pause-queue labels')).toMatchObject({ code: 0, notes: '' });
  expect((await run('queues')).output).toMatch(/^labels .* paused$/m);
  expect((await run('resume-queue labels')).output).toContain('Resumed');
  expect(await queues.pop('labels')).toMatchObject({ data: 1 });
  expect((await run('pause-queue lables')).notes).toContain('"lables" has no messages');
});

it('purges a queue and its dead letters separately, after a confirmation with their number', async () => {
  await deadLetter('exports');
  await queues.push('exports', 'in flight');
  await using _message = await queues.take('exports');
  await queues.pushAll('exports', [{ data: 1 }, { data: 2, delay: '1h' }]);

  expect(await run('purge exports')).toMatchObject({
    code: 1,
    notes: expect.stringContaining('Permanently delete 2 waiting or delayed messages of "exports", and any'),
  });
  expect(await queues.inspect('exports')).toMatchObject({ waiting: 1, delayed: 1 });
  expect(JSON.parse((await run('purge exports --json', 'y\n')).output)).toEqual({
    queue: 'exports',
    deleted: 2,
  });
  expect(await queues.inspect('exports')).toMatchObject({ waiting: 0, delayed: 0, inFlight: 1, dead: 1 });
  expect(await run('purge exports --yes')).toMatchObject({
    code: 1,
    output: expect.stringContaining('has no'),
  });

  expect((await run('purge-dead exports')).code).toBe(1);
  expect(await run('purge-dead exports --yes')).toMatchObject({
    code: 0,
    output: 'Deleted 1 dead letter of "exports".\n',
  });
  expect(await queues.inspect('exports')).toMatchObject({ inFlight: 1, dead: 0 });
});

it('follows the limits and the order that a running application has set for a queue', async () => {
  const limited = new QueueService(locks, { maxLength: 2, maxDead: 2, order: 'lifo' });
  const ids: string[] = [];
  for (const data of [1, 2]) {
    ids.push((await limited.push('scans', data)).id);
    await limited.reject('scans', ids.at(-1)!);
  }
  await limited.push('scans', 3);
  await until(
    async () => String(await server.call('KEYS', '*queue-rules*')) !== '',
    'the report of the limits',
  );

  expect(await run('redrive scans')).toMatchObject({
    code: 0,
    notes: expect.stringContaining('still has 1'),
  });
  expect((await limited.listWaiting('scans')).messages.map(({ data }) => data)).toEqual([1, 3]);
  expect(await run(`retry-dead scans ${ids[1]}`)).toMatchObject({
    code: 1,
    notes: expect.stringContaining('is full'),
  });
  const [first, second] = (await limited.listWaiting('scans')).messages;
  expect((await run(`reject scans ${first?.id} --yes`)).output).toContain('Moved');
  expect((await run(`reject scans ${second?.id} --yes`)).output).toContain('queue of "scans" is full');
  expect(await limited.inspect('scans')).toMatchObject({ dead: 2 });

  limited.onApplicationShutdown();
  await until(async () => (await run(`retry-dead scans ${ids[1]}`)).code === 0, 'the end of the limit');
});

it('fails a first push after the shutdown as unavailable, also on a queue with a limit', async () => {
  const own = new LockService(redis(server.url), { prefix: 'interlock' });
  const limited = new QueueService(own, { maxLength: 2 });
  await limited.inspect('late');
  await own.stop();
  await expect(limited.push('late', 1)).rejects.toThrow(LockUnavailableError);
});

it('leaves no old message because newer ones arrive during a purge', async () => {
  await using proxy = await FaultProxy.to(server.port);
  await queues.pushAll(
    'busy',
    Array.from({ length: 150 }, (_, data) => ({ data, delay: '1h' })),
  );
  const held = proxy.holdReply(isPurgeOf('busy'));
  const purging = run(`purge busy --yes --url ${proxy.url}`);
  await held.arrived;
  await queues.pushAll('busy', [{ data: 'new' }, { data: 'newer' }]);
  held.release();
  expect((await purging).output).toContain('Deleted 152');
  expect(await queues.inspect('busy')).toMatchObject({ waiting: 0, delayed: 0 });
});

it('says how many messages an interrupted purge has deleted', async () => {
  await using proxy = await FaultProxy.to(server.port);
  await queues.pushAll(
    'long',
    Array.from({ length: 250 }, (_, data) => ({ data })),
  );
  proxy.loseReply(nth(2, isPurgeOf('long')));
  expect(await run(`purge long --yes --url ${proxy.url}`)).toMatchObject({
    code: 1,
    notes: expect.stringContaining('It had already finished 100 of the messages.'),
  });
});

it('says that the outcome is unknown if a change gets no response, but not if it was never sent', async () => {
  const environment = { INTERLOCK_PREFIX: 'interlock' };
  const notesOf = async (...args: string[]): Promise<string> => {
    const [output, notes] = [new PassThrough(), new PassThrough()];
    expect(await runCommandLine(args, { input: Readable.from([]), output, notes, environment })).toBe(1);
    return text(notes.end());
  };
  await using proxy = await FaultProxy.to(server.port);
  const id = await deadLetter('unanswered');
  proxy.loseReply((words) => words.includes(id));
  const lost = await notesOf('retry-dead', 'unanswered', id, '--url', proxy.url);
  expect(lost).toContain('The outcome is unknown. Check');
  expect(lost).not.toContain('maxRetriesPerRequest');

  await proxy.refuse();
  expect(await notesOf('retry-dead', 'unanswered', id, '--url', proxy.url)).not.toContain('unknown');
});

it('accepts an ID that starts with a dash', async () => {
  const { output } = await run('retry-dead mail -hv3_abcdefg-1 --json');
  expect(JSON.parse(output)).toEqual({ queue: 'mail', id: '-hv3_abcdefg-1', retried: false });
});

it.each([
  'dead',
  'dead mail:dead',
  'retry-dead mail',
  'delete-dead mail a b',
  'reject mail',
  'messages mail --state late',
])('rejects "%s"', async (line) => {
  expect((await run(line)).code).toBe(2);
});
