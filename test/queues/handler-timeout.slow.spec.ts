import { Duplex } from 'node:stream';
import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-interlock';
import { Consumes, QueueModule, QueueService } from 'nestjs-interlock/queues';
import { Subject } from 'rxjs';
import { guardedApp } from '../support/apps/guarded-app.js';

@Injectable()
class Worker {
  readonly source = new Subject<void>();
  runs = 0;

  @Consumes('observable', { timeout: '2s' })
  observe() {
    return this.source;
  }

  @Consumes('connection', { timeout: '2s' })
  connect(): Duplex {
    this.runs++;
    return new Duplex({ read() {} });
  }

  @Consumes('locked', { timeout: '2s' })
  @Locked('resource', { wait: '1m' })
  async locked(): Promise<void> {
    this.runs++;
  }
}

async function start() {
  const { app, clock } = await guardedApp({
    imports: [QueueModule.forRoot({ maxDeliveries: 1 })],
    providers: [Worker],
  });
  return { clock, locks: app.get(LockService), queues: app.get(QueueService), worker: app.get(Worker) };
}

it("a handler's timeout unsubscribes from its Observable", async () => {
  const { clock, queues, worker } = await start();
  await queues.push('observable', 1);
  await clock.advance(1_000);
  expect(worker.source.observed).toBe(true);
  await clock.advance(2_000);
  expect(worker.source.observed).toBe(false);
  expect(await queues.inspect('observable')).toMatchObject({ dead: 1 });
});

it("a handler's timeout cancels its wait for a lock", async () => {
  const { clock, locks, queues, worker } = await start();
  const lease = await locks.acquire('resource');
  await queues.push('locked', 1);
  await clock.advance(3_000);
  await lease.release();
  await clock.advance(3_000);
  expect(worker.runs).toBe(0);
  expect(await queues.inspect('locked')).toMatchObject({ dead: 1 });
  await queues.push('locked', 2);
  await clock.advance(1_000);
  expect(worker.runs).toBe(1);
});

it('a handler that returns an open connection is done, and does not time out', async () => {
  const { clock, queues, worker } = await start();
  await queues.push('connection', 1);
  await clock.advance(3_000);
  expect([worker.runs, await queues.inspect('connection')]).toMatchObject([1, { dead: 0 }]);
});

it('an acknowledged message is not reported as lost after its visibility timeout', async () => {
  const { clock, queues } = await start();
  await queues.push('manual', 1);
  const message = await queues.take('manual');
  await message?.ack();
  await clock.advance(60_000);
  expect(message?.signal.aborted).toBe(false);
});
