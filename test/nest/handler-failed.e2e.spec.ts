/** The `handler-failed` event. `test/jobs/failures/handler-failed.spec.ts` has that of jobs. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  LeaderOnly,
  LeaderService,
  Locked,
  LockModule,
  LockService,
  memory,
  OnDeposed,
  OnElected,
  type Leadership,
  type LockMessage,
} from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService, type Message } from 'nestjs-interlock/queues';
import { OnSignal, SignalModule, SignalService } from 'nestjs-interlock/signals';
import { ManualClock } from 'nestjs-interlock/testing';
import { providerWith } from '../jobs/support/provider-with.js';

const error = new Error('no mail server');
const fail = () => Promise.reject(error);
const failureOf = (kind: string, site = 'Job.run') => ({ type: 'handler-failed', kind, site, error });

let clock: ManualClock;
let app: INestApplication;
let failures: unknown[];

function collect(message: unknown): void {
  const { event } = message as LockMessage;
  if (event.type === 'handler-failed') failures.push(event);
}

async function start(decorators: MethodDecorator[], work: (argument: never) => unknown): Promise<void> {
  const locks = LockModule.forRoot({ backend: memory(), clock });
  const module = await Test.createTestingModule({
    imports: [locks, QueueModule.forRoot(), SignalModule.forRoot()],
    providers: [providerWith(decorators, work)],
  }).compile();
  app = await module.createNestApplication({ logger: false }).init();
  await clock.settle();
}

beforeEach(() => {
  clock = new ManualClock();
  failures = [];
  subscribe('nestjs-interlock', collect);
});

afterEach(async () => {
  unsubscribe('nestjs-interlock', collect);
  await app.close();
});

/** The ways to end when a signal aborts, with the errors that are then emitted. */
const ENDINGS: [string, (signal: AbortSignal) => Promise<unknown>, number][] = [
  [
    'nothing for the reason of its signal',
    (signal) => once(signal, 'abort').then(() => signal.throwIfAborted()),
    0,
  ],
  ['nothing for an AbortError of its signal', (signal) => sleep(3_600_000, undefined, { signal }), 0],
  [
    'nothing for the CanceledError of Axios',
    (signal) =>
      once(signal, 'abort').then(() => Promise.reject(Object.assign(new Error(), { name: 'CanceledError' }))),
    0,
  ],
  ['an error of its own after its signal has aborted', (signal) => once(signal, 'abort').then(fail), 1],
];

describe('an @OnElected method', () => {
  it('emits each failed attempt', async () => {
    await start([OnElected()], fail);
    await clock.advance(3_500);
    expect(failures).toEqual(Array(3).fill(failureOf('elected')));
  });

  it('emits an AbortError during its term', async () => {
    await start([OnElected()], () => sleep(1, undefined, { signal: AbortSignal.abort() }));
    expect(failures).toMatchObject([{ kind: 'elected', error: { name: 'AbortError' } }]);
  });

  it.each(ENDINGS)('emits %s', async (_title, end, count) => {
    let terms = 0;
    await start([OnElected()], ({ signal }: Leadership) => terms++ === 0 && end(signal));
    expect(await app.get(LeaderService).resign()).toBe(true);
    expect(failures).toEqual(Array(count).fill(failureOf('elected')));
  });
});

describe('a consumer', () => {
  it('emits each failed delivery', async () => {
    await start([Consumes('mail', { backoff: 0 })], (message: Message) => message.deliveries < 3 && fail());
    await app.get(QueueService).push('mail', 'hello');
    await clock.advance(1_000);
    expect(failures).toEqual(Array(2).fill(failureOf('consumer')));
  });

  it.each(ENDINGS)('emits %s', async (_title, end, count) => {
    let deliveries = 0;
    await start(
      [Consumes('mail', { timeout: '1s', backoff: 0 })],
      (message: Message) => ++deliveries === 1 && end(message.signal),
    );
    await app.get(QueueService).push('mail', 'hello');
    await clock.advance(3_000);
    expect([deliveries, failures]).toEqual([2, Array(count).fill(failureOf('consumer'))]);
  });
});

describe('an @OnSignal method', () => {
  it('emits every failure', async () => {
    await start([OnSignal('changed')], fail);
    for (let count = 0; count < 200; count++) await app.get(SignalService).broadcast('changed');
    await clock.settle();
    expect(failures).toEqual(Array(200).fill(failureOf('signal')));
  });

  it('emits nothing for a skipped call', async () => {
    await start([OnSignal('changed'), Locked('key', { wait: 0, onBusy: 'skip' })], fail);
    await using _lease = await app.get(LockService).acquire('key');
    expect(await app.get(SignalService).broadcast('changed')).toBe(1);
    await clock.settle();
    expect(failures).toEqual([]);
  });
});

describe.each([
  ['signal', OnSignal, () => app.get(SignalService).broadcast('work')],
  ['consumer', Consumes, () => app.get(QueueService).push('work', 1)],
])('a guarded %s handler', (kind, Handles, send) => {
  describe.each([
    ['its atMost', Locked('key', { atMost: '1s' }), () => clock.advance(1_000)],
    ['the loss of its lock', Locked('key'), () => app.get(LockService).forceRelease('key')],
    ['the end of its term', LeaderOnly(), () => app.get(LeaderService).resign()],
  ])('that is stopped by %s', (_cause, guard, stop) => {
    it.each(ENDINGS)('emits %s', async (_title, end, count) => {
      const signals: AbortSignal[] = [];
      await start([Handles('work'), guard], () => {
        const { signal } = currentLease()!;
        return signals.push(signal) === 1 && end(signal);
      });
      await send();
      await clock.settle();
      await stop();
      await clock.settle();
      expect([signals[0]?.aborted, failures]).toEqual([true, Array(count).fill(failureOf(kind))]);
    });
  });

  it('emits nothing if the shutdown cancels its wait for the lock', async () => {
    await start([Handles('work'), Locked('key', { wait: '1h' })], fail);
    const locks = app.get(LockService);
    await locks.acquire('key');
    await send();
    await clock.settle();
    expect(locks.gauges.waiting).toBe(1);
    const closed = app.close();
    await clock.advance(20_000);
    await closed;
    expect([locks.gauges.waiting, failures]).toEqual([0, []]);
  });
});

it('an @OnDeposed method and a listener of leader$ emit their errors', async () => {
  await start([OnDeposed()], fail);
  const leaders = app.get(LeaderService);
  const listening = leaders.leader$().subscribe(fail);
  await clock.settle();
  listening.unsubscribe();
  await leaders.resign();
  expect(failures).toEqual([failureOf('leader-listener', 'leader$'), failureOf('deposed')]);
});

it('the load of a single flight emits its error only if no caller receives it', async () => {
  await start([], fail);
  const locks = app.get(LockService);
  await expect(locks.singleFlight('key', { cached: () => undefined }, fail)).rejects.toBe(error);
  expect(failures).toEqual([]);

  const caller = new AbortController();
  const options = { cached: () => undefined, signal: caller.signal };
  await expect(locks.singleFlight('key', options, () => (caller.abort(), fail()))).rejects.toThrow('aborted');
  await clock.settle();
  expect(failures).toEqual([failureOf('loader', 'singleFlight()')]);
});

it('a listener of events$ that throws emits nothing, which would call it again', async () => {
  await start([OnSignal('changed')], fail);
  app.get(LockService).events$.subscribe(fail);
  await app.get(SignalService).broadcast('changed');
  await clock.settle();
  expect(failures).toEqual([failureOf('signal')]);
});
