import { describe, expect, test } from '@jest/globals';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { trackTransaction } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { guardedApp } from '../../support/apps/guarded-app.js';

async function start() {
  const { app, locks, clock } = await guardedApp(
    { imports: [EventEmitterModule.forRoot()] },
    { strict: true },
  );
  const events = app.get(EventEmitter2);
  const outcomes: string[] = [];
  const listen = (name: string, listener: () => unknown): void => void events.on(name, listener);
  listen('paid', () =>
    locks
      .using('k', { wait: Infinity }, () => 'ran')
      .catch(String)
      .then((outcome) => outcomes.push(outcome)),
  );
  listen('relayed', () => events.emitAsync('paid'));
  listen('relayed under a lock', () => locks.using('other', () => events.emitAsync('paid')));
  return { locks, clock, events, outcomes };
}

type Started = Awaited<ReturnType<typeof start>>;

describe('with strict, a listener with an unlimited wait for the key of its emitter', () => {
  test.each<[string, (started: Started) => Promise<unknown>]>([
    ['a lock', ({ locks, events }) => locks.using('k', async () => void (await events.emitAsync('paid')))],
    ['another listener', ({ locks, events }) => locks.using('k', () => events.emitAsync('relayed'))],
    [
      'a locked listener',
      ({ locks, events }) => locks.using('k', () => events.emitAsync('relayed under a lock')),
    ],
    [
      'a request',
      ({ locks, events }) =>
        locks.scope(() =>
          locks.using('k', { holdUntil: 'request' }, () => 1).then(() => events.emitAsync('paid')),
        ),
    ],
    [
      'a transaction',
      ({ locks, events }) =>
        trackTransaction({ connection: locks, transaction: (work) => work(undefined) }, () =>
          locks.using('k', () => 1).then(() => events.emitAsync('paid')),
        ),
    ],
  ])('fails after 5 s if emitAsync is awaited in %s', async (_, emit) => {
    const started = await start();
    const emitted = emit(started);
    await started.clock.advance(4_999);
    expect(started.outcomes).toEqual([]);
    await started.clock.advance(1);
    expect(started.outcomes).toEqual([expect.stringMatching(/^LockTimeoutError.*its emitter holds the key/)]);
    await emitted;
  });

  test.each<[string, number, (events: EventEmitter2) => unknown]>([
    ['emit', 60_000, (events) => events.emit('paid')],
    ['an emitAsync that is not awaited', 60_000, (events) => events.emitAsync('paid').catch(() => undefined)],
    [
      'an emitAsync that background work awaits',
      4_999,
      async (events) => void (await events.emitAsync('paid')),
    ],
  ])('runs after %s, when the emitter has ended after %i ms', async (_, holdMs, emit) => {
    const { locks, clock, events, outcomes } = await start();
    const emitted = locks.using('k', async () => {
      emit(events);
      await sleep(clock, holdMs);
    });
    await clock.advance(holdMs + 10_000);
    await emitted;
    expect(outcomes).toEqual(['ran']);
  });
});
