/** One caller's abort, timeout or bad input fails no other caller whose operations share its requests. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { JobService, LockConfigurationError, LockKeyError, LockModule, LockService } from 'nestjs-interlock';
import { CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { mongodb } from 'nestjs-interlock/mongodb';
import { QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { BACKENDS, type BackendName } from '../locks/once/backend-targets.js';
import { SERVERS, type TestServer } from '../locks/once/servers.js';
import { times } from '../support/backends/batches.js';
import { variants } from '../support/variants.js';

const NAMES = variants(['mysql', 'postgres', 'redis', 'mongodb', 'etcd', 'zookeeper', 'redlock'] as const);
const WITH_QUEUES: readonly BackendName[] = ['redis', 'postgres', 'mysql'];
/** Strings that a server may refuse, or that grow most when they are escaped. */
const HOSTILE = ['a\0b', 'a\ud800b', '\\u0000', `'"\\%_ |{}\n`, '\uffff'.repeat(150), '😀'.repeat(75)];

/** Runs the calls together, and returns their errors, except for input that was refused before it was sent. */
async function errorsOf(calls: readonly Promise<unknown>[]): Promise<unknown[]> {
  return (await Promise.allSettled(calls))
    .flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []))
    .filter((error) => !(error instanceof LockConfigurationError || error instanceof LockKeyError));
}

/** Puts an ordinary string before and after each hostile one. */
function mixed(): string[] {
  return [...HOSTILE.flatMap((text, nth) => [`plain-${nth}`, text]), 'plain'];
}

describe.each(NAMES)('on %s', (name) => {
  const hasQueues = WITH_QUEUES.includes(name);
  let server: TestServer;
  let app: TestingModule;

  beforeAll(async () => {
    Logger.overrideLogger(false);
    server = await SERVERS[name]();
    const backend =
      name === 'mongodb' ? mongodb(server.url, { requestTimeout: '30s' }) : BACKENDS[name](server.url);
    const imports = [
      LockModule.forRoot({
        backend,
        prefix: 'interlock',
        callTimeout: '20s',
        wait: '1m',
        startTimeout: '1m',
      }),
      ...(name === 'redlock' ? [] : [LatchModule.forRoot()]),
      ...(hasQueues ? [QueueModule.forRoot(), SignalModule.forRoot()] : []),
    ];
    app = await (await Test.createTestingModule({ imports }).compile()).init();
  });
  afterAll(async () => {
    await app.close();
    await server.stop();
  });

  it('single attempts on free keys succeed beside callers that abort, time out or let their leases expire', async () => {
    const locks = app.get(LockService);
    const keys = times(3 * 40, (nth) => `order:${nth}`);
    // Keys that the server already knows take other paths than new ones.
    await Promise.all(keys.map((key) => locks.using(key, () => undefined)));
    const disturb = (key: string, nth: number): Promise<unknown> => {
      const ms = 1 + Math.floor(Math.random() * 20);
      const options = [{ signal: AbortSignal.timeout(ms) }, { wait: `${ms}ms` }, { ttl: '20ms' }][nth % 3]!;
      return locks.using(key, options, () => sleep(ms)).catch(() => undefined);
    };

    const callers = keys.map(async (key, nth) => {
      for (let round = 0; round < 6; round++)
        if (nth % 2 === 0) await disturb(key, nth / 2);
        else await locks.using(key, { wait: 0, onLost: 'throw' }, () => undefined);
    });

    expect(await errorsOf(callers)).toEqual([]);
  });

  if (name === 'redlock') return;

  it('counts and stored jobs succeed beside hostile names and extreme values', async () => {
    const [latches, counters, jobs] = [app.get(LatchService), app.get(CounterService), app.get(JobService)];
    const texts = mixed();
    await latches.open('import', { count: texts.length });
    const job = { handler: 'report', at: '9999-12-31T00:00:00Z' };

    const errors = await errorsOf(
      texts.flatMap((text) => [
        latches.countDown('import', { id: text }),
        latches.inspect(text),
        jobs.schedule(text, job),
        jobs.schedule(`data:${texts.indexOf(text)}`, { ...job, data: text.repeat(30) }),
      ]),
    );
    const extremes = [2n ** 63n - 1n, 2n ** 63n - 1n].map((by) =>
      counters.add('sum', by).catch(() => undefined),
    );
    const decrements = times(3, () => counters.add('sum', -1));

    expect([...errors, ...(await errorsOf([...extremes, ...decrements]))]).toEqual([]);
    expect(await latches.inspect('import')).toMatchObject({ left: 0 });
    expect((await jobs.schedules({ prefix: 'plain' })).jobs).toHaveLength(HOSTILE.length + 1);
  });

  if (!hasQueues) return;

  it('pushes and settlements succeed beside hostile keys, payloads and errors', async () => {
    const queues = app.get(QueueService);
    const texts = mixed();
    const pushes = texts.flatMap((text) => [
      queues.push('mail', text),
      queues.push('keyed', 1, { key: text, dedupe: { id: text } }),
    ]);
    expect(await errorsOf([...pushes, queues.push('keyed', '\uffff'.repeat(999_000))])).toEqual([]);
    const taken: Message<string>[] = [];
    while (taken.length < texts.length) taken.push(...(await queues.takeMany<string>('mail', { max: 100 })));

    const settlements = taken.map((message) =>
      message.data.startsWith('plain') ? message.ack() : message.reject(message.data.repeat(200)),
    );

    expect(await Promise.all(settlements)).toEqual(texts.map(() => true));
  });

  it('signals arrive beside hostile names and payloads, and waits that end at once', async () => {
    const signals = app.get(SignalService);
    const names = mixed();
    const brief = names.flatMap((text) => [
      signals.tryWait(text, { timeout: 0 }),
      signals.wait(text, { signal: AbortSignal.timeout(1) }).catch(() => undefined),
    ]);
    const calls = names.flatMap((text) => [
      signals.wait(text),
      signals.broadcast(text, text, { remember: '1m' }),
    ]);

    expect(await errorsOf([...brief, ...calls])).toEqual([]);
  });
});
