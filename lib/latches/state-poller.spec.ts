import { expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import { failure } from '../../test/support/failure.js';
import { TopicEmitter } from './topic-emitter.js';
import { StatePoller } from './state-poller.js';

it('reports idleness after the last waiter leaves, also if a wait was aborted before it began', async () => {
  let times = 0;
  const target = { topic: 'latch:a', poll: async () => 'closed', pollMs: 1_000 };
  const poller = new StatePoller(new ManualClock(), new TopicEmitter(), target, () => times++);
  const reason = new Error('enough');
  const until = (signal: AbortSignal): Promise<unknown> =>
    failure(poller.until((state) => state === 'open', { timeoutMs: 10_000, signals: [signal] }));
  expect(await until(AbortSignal.abort(reason))).toBe(reason);
  expect(times).toBe(1);
  const controller = new AbortController();
  const waiting = until(controller.signal);
  expect(await until(AbortSignal.abort(reason))).toBe(reason);
  expect(times).toBe(1);
  controller.abort(reason);
  expect(await waiting).toBe(reason);
  await new Promise(setImmediate);
  expect(times).toBe(2);
});
