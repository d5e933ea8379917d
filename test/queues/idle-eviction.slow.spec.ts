import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-interlock';
import { QueueService } from 'nestjs-interlock/queues';
import { ManualClock } from 'nestjs-interlock/testing';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';

it('evicts the handles of idle queues and recreates them on use', async () => {
  const clock = new ManualClock(1_000);
  const locks = new LockService(memory({ server: new MemoryServer({ clock }) }), { clock });
  const queues = new QueueService(locks);
  await queues.onModuleInit();
  await queues.push('first', 1);
  await queues.push('first', 2);
  const held = await queues.take('first');
  for (let nth = 0; nth < 5_000; nth++) {
    await queues.push(`customer-${nth}`, nth);
    if (nth % 100 === 0) await clock.advance(1_000);
  }
  const { runtime } = queues['lifecycle' as never] as { runtime: { handles: ReadonlyMap<string, unknown> } };
  const { handles } = runtime;
  expect(handles.size).toBeLessThanOrEqual(2_000);
  expect(handles.has('first')).toBe(false);
  await queues.push('first', 3);
  expect(await held?.ack()).toBe(true);
  expect((await queues.takeMany('first', { max: 3 })).map(({ data }) => data)).toEqual([2, 3]);
  queues.onApplicationShutdown();
  await locks.stop();
});
