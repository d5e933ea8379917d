/** Leader code that throws or hangs. Crashes are in test/faults/process-killed.slow.spec.ts. */
import { afterEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { LeaderOnly, OnDeposed, OnElected, type Leadership, type LockHealth } from 'nestjs-interlock';
import { LeaderApps, type LeaderApp } from '../support/apps/leader-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { Gate } from '../support/gate.js';

type Work = (leadership: Leadership) => unknown;

const lines = recordLog();
const apps = new LeaderApps();
afterEach(() => apps.close());

const never = (): Promise<never> => new Promise(() => {});
const fail = (): never => {
  throw new Error('connect ECONNRESET db.internal');
};
const untilAborted = ({ signal }: Leadership): Promise<unknown> =>
  new Promise((resolve) => {
    signal.addEventListener('abort', resolve);
  });
const after = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    apps.clock.setTimer(resolve, ms);
  });

interface Instance extends LeaderApp {
  /** The times of the calls of `follow`, in seconds since the instance started. */
  readonly calls: readonly number[];
  readonly siblingCalls: readonly bigint[];
  poll(work: () => unknown): Promise<unknown>;
  health(): Promise<LockHealth>;
}

/** @param attempts one for each call of `@OnElected`; the last is repeated */
async function start(attempts: readonly Work[], onDeposed: Work = () => undefined): Promise<Instance> {
  const startMs = apps.clock.now();
  const calls: number[] = [];
  const siblingCalls: bigint[] = [];
  class Feed {
    @OnElected('prices')
    follow(leadership: Leadership): unknown {
      calls.push((apps.clock.now() - startMs) / 1_000);
      return (attempts[calls.length - 1] ?? attempts.at(-1))?.(leadership);
    }

    @OnElected('prices')
    sibling({ term }: Leadership): void {
      siblingCalls.push(term);
    }

    @OnDeposed('prices')
    disconnect(leadership: Leadership): unknown {
      return onDeposed(leadership);
    }

    @LeaderOnly('prices')
    async poll(work: () => unknown): Promise<unknown> {
      return work();
    }
  }
  const instance = await apps.start({ providers: [Feed] });
  const poll: Instance['poll'] = (work) => instance.app.get(Feed).poll(work);
  return { ...instance, calls, siblingCalls, poll, health: () => instance.locks.health() };
}

const leads = ({ leaders }: Instance): boolean => leaders.isLeader('prices');

describe('@OnElected that throws', () => {
  it('is logged as an error, and degrades health without showing it', async () => {
    const instance = await start([fail]);
    await apps.clock.advance(500);

    expect(lines.error).toEqual([expect.stringMatching(/^Feed.follow failed.*called again.*ECONNRESET/)]);
    const { status, error } = await instance.health();
    expect([status, error]).toEqual(['degraded', expect.stringContaining('Feed.follow failed')]);
    expect(error).not.toContain('db.internal');
  });

  it('is called again, alone, and health recovers once that call lasts', async () => {
    const instance = await start([fail, async () => fail(), untilAborted]);
    await apps.clock.advance(12_000);

    expect(instance.calls).toEqual([0, 1, 3]);
    expect(instance.siblingCalls).toHaveLength(1);
    expect(lines.error).toHaveLength(2);
    expect((await instance.health()).status).toBe('degraded');
    await apps.clock.advance(1_000);
    expect((await instance.health()).status).toBe('up');
  });

  it('is healthy as soon as a later call returns', async () => {
    const instance = await start([fail, () => undefined]);
    await apps.clock.advance(1_000);
    expect([instance.calls, (await instance.health()).status]).toEqual([[0, 1], 'up']);
  });

  it('resigns after five failures, so that another instance tries', async () => {
    const broken = await start([fail]);
    const sound = await start([untilAborted]);
    await apps.clock.advance(15_100);

    expect([broken.calls, sound.calls]).toEqual([[0, 1, 3, 7, 15], [15]]);
    expect([leads(broken), leads(sound)]).toEqual([false, true]);
    expect(lines.error.at(-1)).toContain('so this instance resigns');
    await apps.clock.advance(10_000);
    expect((await broken.health()).status).toBe('up');
  });

  it('on an only instance keeps being retried at a bounded rate, and stays degraded', async () => {
    const instance = await start([fail]);
    const statuses = new Set<string>();
    for (let seconds = 0; seconds < 60; seconds++) {
      await apps.clock.advance(1_000);
      statuses.add((await instance.health()).status);
    }

    expect([...statuses]).toEqual(['degraded']);
    expect(instance.calls.slice(4)).toEqual([15, 17, 18, 20, 24, 32, 40, 48, 56]);
  });

  it('on every instance ends one term of each, and then lets the other work of the group finish', async () => {
    const [first, second] = [await start([fail]), await start([fail])];
    await apps.clock.advance(31_000);
    const { signal } = first.leaders.assertLeader('prices');
    await apps.clock.advance(120_000);

    expect([signal.aborted, first.siblingCalls.length, second.siblingCalls.length]).toEqual([false, 2, 1]);
    expect(lines.error.at(-1)).toContain('Resigning has not helped, so this instance stays the leader.');
    expect([first.calls.at(-1), (await first.health()).status]).toEqual([149, 'degraded']);
  });

  it('on one instance hands over again after its healthy successor was restarted', async () => {
    const broken = await start([fail]);
    const sound = await start([untilAborted]);
    await apps.clock.advance(120_000);
    await sound.leaders.resign('prices');
    await apps.clock.advance(16_000);
    expect([broken.siblingCalls.length, leads(sound)]).toEqual([2, true]);
  });

  it('hands over again as soon if it had worked for minutes before its failures', async () => {
    const broken = await start([() => after(300_000).then(fail), fail]);
    const sound = await start([untilAborted]);
    await apps.clock.advance(420_000);
    await sound.leaders.resign('prices');
    await apps.clock.advance(16_000);
    expect([broken.siblingCalls.length, leads(sound)]).toEqual([2, true]);
  });

  it('on many instances ends only one term of each, however long that takes', async () => {
    const all: Instance[] = [];
    while (all.length < 6) all.push(await start([fail]));
    await apps.clock.advance(240_000);
    expect(all.flatMap(({ siblingCalls }) => siblingCalls).length).toBeLessThanOrEqual(7);
  });

  it('resigns again for a new series of failures an hour later', async () => {
    const works: Work = () => after(3_600_000).then(fail);
    const instance = await start([fail, fail, fail, fail, fail, works, fail]);
    await apps.clock.advance(3_640_000);
    expect(instance.siblingCalls).toHaveLength(3);
  });

  it('counts slow failures, and stays degraded between them', async () => {
    const broken = await start([() => after(30_000).then(fail)]);
    const sound = await start([untilAborted]);
    await apps.clock.advance(55_000);
    expect((await broken.health()).status).toBe('degraded');

    await apps.clock.advance(111_000);
    expect([broken.calls.length, leads(sound)]).toEqual([5, true]);
  });

  it('starts counting anew after a call that has worked for minutes', async () => {
    const instance = await start([fail, fail, fail, fail, () => after(300_000).then(fail), untilAborted]);
    await apps.clock.advance(317_000);
    expect([instance.calls.at(-1), instance.siblingCalls.length]).toEqual([316, 1]);
  });

  it('is not called again once the term has ended', async () => {
    const first = await start([fail]);
    await start([untilAborted]);
    await first.leaders.resign('prices');
    await apps.clock.advance(5_000);
    expect([first.calls, (await first.health()).status]).toEqual([[0], 'up']);
  });

  it.each<[string, Work]>([
    ['its reason', (term) => untilAborted(term).then(() => term.signal.throwIfAborted())],
    ['an AbortError', ({ signal }) => sleep(3_600_000, undefined, { signal })],
  ])('has not failed if it ends on the signal with %s', async (_, work) => {
    const instance = await start([work]);
    await instance.leaders.resign('prices');
    expect([lines.error, lines.warn, (await instance.health()).status]).toEqual([[], [], 'up']);
  });

  it('gets only a warning for another error after the signal', async () => {
    const instance = await start([(term) => untilAborted(term).then(fail)]);
    await instance.leaders.resign('prices');

    expect(lines.warn).toEqual([expect.stringMatching(/^Feed.follow threw after its term.*ECONNRESET/)]);
    expect([lines.error, (await instance.health()).status]).toEqual([[], 'up']);
  });
});

describe('a successor takes over', () => {
  async function handOver(elected: Work, deposed?: Work): Promise<void> {
    const first = await start([elected], deposed);
    const second = await start([untilAborted]);
    void first.leaders.resign('prices');
    await apps.clock.advance(5_000);
    expect(leads(second)).toBe(true);
  }

  it('from @OnElected that hangs, which is reported', async () => {
    await handOver(never);
    expect(lines.warn).toEqual([expect.stringContaining('has not stopped within stepDownTimeout')]);
  });

  it('from @OnDeposed that throws, which is logged as an error', async () => {
    await handOver(untilAborted, fail);
    expect(lines.error).toEqual([expect.stringMatching(/^Feed.disconnect failed.*ECONNRESET/)]);
  });

  it('from @OnDeposed that hangs, which is reported', async () => {
    await handOver(untilAborted, never);
    expect(lines.warn).toEqual([
      expect.stringContaining('Feed.disconnect did not return within stepDownTimeout'),
    ]);
  });
});

describe('@LeaderOnly', () => {
  it('passes an error to its caller, and the term continues', async () => {
    const instance = await start([untilAborted]);
    await expect(instance.poll(fail)).rejects.toThrow('ECONNRESET');
    expect(await instance.poll(() => 'ran')).toBe('ran');
  });

  it('reports calls that hang once, after 10 minutes, and tolerates that time after they have ended', async () => {
    const instance = await start([untilAborted]);
    const slow = new Gate();
    const calls = [instance.poll(() => slow.opened), instance.poll(() => slow.opened)];
    await apps.clock.advance(599_000);
    expect([await instance.poll(() => 'ran'), lines.warn]).toEqual(['ran', []]);

    await apps.clock.advance(1_000);
    expect(lines.warn).toEqual([
      expect.stringContaining('Feed.poll has been running for 600 s and may hang'),
    ]);

    slow.open();
    await Promise.all(calls);
    await Promise.all([instance.poll(() => after(700_000)), apps.clock.advance(700_000)]);
    expect(lines.warn).toHaveLength(1);
  });
});

it('stops passing the leadership around when the method fails on each of four instances', async () => {
  const instances: Instance[] = [];
  for (let n = 0; n < 4; n++) instances.push(await start([fail]));
  await apps.clock.advance(120_000);
  expect(instances.flatMap(({ siblingCalls }) => siblingCalls)).toHaveLength(5);
});
