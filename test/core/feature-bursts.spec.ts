import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { JobService, LockModule, LockService } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { setImmediate } from 'node:timers/promises';
import { times } from '../support/backends/batches.js';
import { PostgresServer } from '../support/servers/postgres-server.js';

const CALLS = 100;

// With one connection, the order of the responses is that of the requests, and a nested request would deadlock.
describe('on a pool of one connection', () => {
  let server: PostgresServer;
  let app: TestingModule;
  let locks: LockService;

  beforeAll(async () => {
    server = await PostgresServer.start();
    const backend = postgres(server.url, { schema: 'public', max: 1 });
    app = await Test.createTestingModule({
      imports: [
        LockModule.forRoot({ backend, prefix: 'interlock', callTimeout: '20s', startTimeout: '1m' }),
        QueueModule.forRoot(),
        SignalModule.forRoot(),
        LatchModule.forRoot(),
      ],
    }).compile();
    await app.init();
    locks = app.get(LockService);
    await app.get(JobService).schedule('report', { handler: 'report', at: Date.now() });
  });

  afterAll(async () => {
    await app?.close();
    await server.stop();
  });

  it.each<[string, (name: string) => Promise<unknown>]>([
    ['adds', (name) => app.get(CounterService).add(name)],
    ['latches', (name) => app.get(LatchService).open(name, { count: 1 })],
    ['barriers', (name) => app.get(BarrierService).reset(name, 1)],
    ['broadcasts', (name) => app.get(SignalService).broadcast(name)],
    ['pushes', (name) => app.get(QueueService).push(name, 1)],
    ['job lookups', () => app.get(JobService).schedules()],
    ['inspections', (name) => locks.inspect(name)],
  ])('a lock call passes a burst of %s', async (_, call) => {
    const burst = Promise.all(times(CALLS, (n) => call(`name-${n}`)));
    await setImmediate();
    const unsent = await locks.using('free', { wait: 0 }, () => locks.unsent);
    await burst;
    expect(unsent).toBeGreaterThan(CALLS / 2);
  });

  it('the adds to one counter share their requests, in order', async () => {
    const burst = Promise.all(times(CALLS, () => app.get(CounterService).add('hot')));
    await setImmediate();
    expect(locks.unsent).toBeLessThan(3);
    expect(await burst).toEqual(times(CALLS, (n) => BigInt(n + 1)));
  });
});
