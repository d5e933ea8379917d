import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { sleep } from '../../lib/common/time/timeouts.js';
import { ElectionFixture } from '../support/apps/election-fixture.js';

/** Without renewals, the term ends after 2 s and the lease after 6 s. */
const SETTINGS = { ttl: '6s', renewDeadline: '2s', stepDownTimeout: '3s' } as const;

afterEach(() => void jest.restoreAllMocks());

/** Starts a leader whose work and `deposed` listener need these times after the signal, and a standby. */
async function start(workMs: number, deposedMs: number) {
  const warn = jest.spyOn(Logger.prototype, 'warn');
  const fixture = new ElectionFixture();
  const { clock } = fixture;
  const timeline: Record<string, number> = {};
  let signalledMs = 0;
  const note = (what: string): void => void (timeline[what] ??= clock.now() - signalledMs);
  const first = await fixture.member(SETTINGS);
  const listener = { site: 'Test', group: 'default' };
  first.leaders.listen({
    ...listener,
    when: 'elected',
    call: async ({ signal }) => {
      await new Promise((resolve) => {
        signal.addEventListener('abort', resolve);
      });
      signalledMs = clock.now();
      await sleep(clock, workMs);
      note('work ended');
    },
  });
  first.leaders.listen({
    ...listener,
    when: 'deposed',
    call: () => {
      note('deposed');
      return sleep(clock, deposedMs);
    },
  });
  await clock.settle();
  const second = await fixture.member(SETTINGS);
  second.leaders.listen({ ...listener, when: 'elected', call: () => note('successor') });
  await clock.settle();
  const overruns = (): number =>
    warn.mock.calls.filter(([line]) => /stepDownTimeout/.test(String(line))).length;
  return { fixture, first, timeline, overruns };
}

describe('stepDownTimeout', () => {
  it.each([
    { workMs: 2_999, deposedMs: 0, deposed: 2_999, successor: 2_999, overruns: 0 },
    { workMs: 2_999, deposedMs: 2_999, deposed: 2_999, successor: 5_998, overruns: 0 },
    { workMs: 20_000, deposedMs: 0, deposed: 3_000, successor: 3_000, overruns: 1 },
    { workMs: 0, deposedMs: 20_000, deposed: 0, successor: 3_000, overruns: 1 },
  ])(
    'covers work of $workMs ms, then @OnDeposed of $deposedMs ms',
    async ({ workMs, deposedMs, ...expected }) => {
      const { fixture, first, timeline, overruns } = await start(workMs, deposedMs);
      void first.leaders.resign();
      await fixture.clock.advance(7_000);
      expect({ ...timeline, overruns: overruns() }).toMatchObject(expected);
    },
  );

  it('applies in full at shutdown', async () => {
    const { fixture, first, timeline } = await start(2_999, 0);
    await fixture.shutDown(first);
    expect(timeline).toEqual({ 'work ended': 2_999, deposed: 2_999, successor: 2_999 });
  });

  it('applies in full after a missed renew deadline, when @OnDeposed starts early', async () => {
    const { fixture, first, timeline } = await start(2_999, 0);
    first.backend.plan = ({ method }) => (method === 'renew' ? 'hang' : undefined);
    await fixture.clock.advance(7_000);
    expect(timeline).toMatchObject({ deposed: 1_500, 'work ended': 2_999 });
    expect(timeline['successor']).toBeGreaterThanOrEqual(2_999);
  });
});
