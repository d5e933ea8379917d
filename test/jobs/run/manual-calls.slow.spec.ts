/** A route calls a scheduled method. `test/leadership/direct-calls.spec.ts` does so through real requests. */
import { describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Cron, Interval, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import {
  LeaderOnly,
  Locked,
  LockTimeoutError,
  LockUnavailableError,
  NotLeaderError,
  OncePerTick,
  Sharded,
  type Shard,
} from 'nestjs-interlock';
import { dispatchDetached } from '../../../lib/core/context/event-dispatch.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { Gate } from '../../support/gate.js';
import { afterRoute, asRoute } from '../support/as-route.js';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

type Caller = Instance & {
  call(...args: unknown[]): Promise<unknown>;
  /** Calls the method from a route, and lets time pass until that has answered. */
  post(...args: unknown[]): Promise<unknown>;
};
type Guards = () => MethodDecorator[];

const daily = (): MethodDecorator => Cron('0 5 * * *', { name: 'daily', timeZone: 'UTC' });
const sharded = (shards: number): MethodDecorator => Sharded({ group: 'imports', shards }) as MethodDecorator;

/** Starts two instances, of which the first leads. The work returns the name of its instance. */
async function startTwo(
  fixture: ClusterFixture,
  decorators: Guards,
  work: (argument: never) => unknown = () => undefined,
): Promise<[Caller, Caller]> {
  const start = async (): Promise<Caller> => {
    const Job = providerWith(decorators(), async (argument) => {
      fixture.ran.push(`${instance.name} ${instance.jobs.current?.cause}`);
      await work(argument);
      return instance.name;
    }) as Type<{ run(...args: unknown[]): Promise<unknown> }>;
    const instance: Instance = await fixture.start(() => [Job]);
    const call = (...args: unknown[]): Promise<unknown> => instance.app.get(Job).run(...args);
    const post = (...args: unknown[]): Promise<unknown> =>
      fixture.cluster.finish(asRoute(() => call(...args)));
    return Object.assign(instance, { call, post });
  };
  const both: [Caller, Caller] = [await start(), await start()];
  await fixture.pass(20_000);
  fixture.ran.length = 0;
  return both;
}

describe('with job records', () => {
  const fixture = new ClusterFixture();
  const start = (guards: Guards, work?: (argument: never) => unknown): Promise<[Caller, Caller]> =>
    startTwo(fixture, () => [daily(), ...guards()], work);
  const outcomesIn = async ({ jobs }: Instance): Promise<string[]> =>
    (await jobs.runs('Job.run')).map(({ cause, outcome }) => `${cause} ${outcome}`);

  const ANYWHERE: [string, Guards][] = [
    ['@OncePerTick', () => [OncePerTick()]],
    ['@Locked', () => [Locked('key')]],
    ['@OncePerTick above @Locked', () => [OncePerTick(), Locked('key')]],
  ];
  const ON_THE_LEADER: [string, Guards][] = [
    ['@LeaderOnly', () => [LeaderOnly()]],
    ['@LeaderOnly above @Locked', () => [LeaderOnly(), Locked('key')]],
    ['@LeaderOnly above @OncePerTick', () => [LeaderOnly(), OncePerTick()]],
  ];

  describe.each([...ANYWHERE, ...ON_THE_LEADER])(
    '%s on an instance that may run the job',
    (_name, guards) => {
      it('runs each call there as a manual run, even while paused, and returns its result', async () => {
        const [first] = await start(guards);
        await first.jobs.pause('Job.run');
        expect([await first.post(), await first.post()]).toEqual(['instance-1', 'instance-1']);
        await fixture.pass(20_000);
        expect(fixture.ran).toEqual(['instance-1 manual', 'instance-1 manual']);
        expect([await outcomesIn(first), fixture.logged]).toEqual([['manual done', 'manual done'], []]);
      });
    },
  );

  describe.each(ON_THE_LEADER)('%s on a follower', (_name, guards) => {
    it('requests one run, also just after another manual run', async () => {
      const [leader, follower] = await start(guards);
      await leader.post();
      expect(await follower.post()).toBeUndefined();
      await fixture.pass(20_000);
      const onLeader = fixture.ran.filter((line) => line === 'instance-1 manual');
      expect([fixture.ran.length, onLeader.length, fixture.logged]).toEqual([2, 2, []]);
    });

    it('refuses a call with arguments', async () => {
      const [, follower] = await start(guards);
      await expect(follower.post('customer')).rejects.toThrow(NotLeaderError);
      await fixture.pass(20_000);
      expect([fixture.ran, fixture.alerts]).toEqual([[], []]);
    });
  });

  it.each([
    ['@Interval', () => Interval(3_600_000)],
    ['@Timeout', () => Timeout(3_600_000)],
  ])('requests a run of a method with %s', async (_name, timer) => {
    const [, follower] = await startTwo(fixture, () => [timer(), LeaderOnly()]);
    await follower.post();
    await fixture.pass(10_000);
    expect(fixture.ran).toEqual(['instance-1 manual']);
  });

  it('requests a run if the route fires the timer', async () => {
    const [, { app }] = await start(() => [LeaderOnly()]);
    await asRoute(() => app.get(SchedulerRegistry).getCronJob('daily').fireOnTick());
    await fixture.pass(10_000);
    expect(fixture.ran).toEqual(['instance-1 manual']);
  });

  it.each([
    ['all', 1, 0],
    ['none', 1, 1],
    ['some', 4, 1],
  ] as const)('runs each shard once if the instance owns %s', async (_owned, count, at) => {
    const seen: number[] = [];
    const note = (shards: readonly Shard[]): unknown => seen.push(...shards.map(({ index }) => index));
    await (await start(() => [sharded(count)], note))[at].post([]);
    await fixture.pass(60_000);
    expect([seen.sort((a, b) => a - b), fixture.alerts, fixture.logged]).toEqual([
      [0, 1, 2, 3].slice(0, count),
      [],
      [],
    ]);
  });

  describe.each<[string, Guards]>([
    ['@Locked', () => [Locked('key')]],
    ['@LeaderOnly and @Locked', () => [LeaderOnly(), Locked('key')]],
    ["overlap: 'skip'", () => [OncePerTick({ overlap: 'skip' })]],
  ])('while %s keeps a job busy', (_name, guards) => {
    async function startBusy() {
      const gate = new Gate();
      const both = await start(guards, () => gate.opened);
      const running = asRoute(() => both[0].call());
      await fixture.pass(100);
      const finish = async (): Promise<void> => {
        await fixture.pass(20_000);
        gate.open();
        await fixture.pass(20_000);
        expect([await running, fixture.alerts]).toEqual(['instance-1', []]);
      };
      return { both, finish };
    }

    it('a call on any instance requests a run, which is recorded as skipped like that of trigger', async () => {
      const { both, finish } = await startBusy();
      for (const one of both) {
        expect(await one.post()).toBeUndefined();
        await fixture.pass(5_000);
      }
      await finish();
      expect(new Set(await outcomesIn(both[0]))).toEqual(new Set(['manual done', 'manual skipped']));
      expect(fixture.ran).toHaveLength(1);
    });

    it('a call with arguments is refused', async () => {
      const { both, finish } = await startBusy();
      await expect(both[0].post('ada')).rejects.toThrow(LockTimeoutError);
      await finish();
      expect(fixture.ran).toHaveLength(1);
    });
  });

  it('only logs the refusal of a helper that the route has not awaited', async () => {
    const [, follower] = await start(() => [LeaderOnly()]);
    let helper: Promise<unknown> | undefined;
    await asRoute(() => void (helper = follower.call('ada').then(() => 'went on')));
    expect([await fixture.cluster.finish(helper!), fixture.logged]).toEqual([
      'went on',
      [expect.stringContaining('did not run for this request')],
    ]);
  });

  it('reports no shard that has run since, after more calls than its owner could join', async () => {
    const [first] = await start(() => [sharded(4)]);
    for (let call = 0; call < 30; call++) await first.post([]).then(() => fixture.pass(100));
    await fixture.pass(120_000);
    expect([fixture.ran.at(-1), fixture.alerts]).toEqual(['instance-2 manual', []]);
  });

  it('records the failure of a run whose start has timed out', async () => {
    const [leader] = await start(
      () => [LeaderOnly()],
      () => Promise.reject(new Error('boom')),
    );
    leader.network.conditions = (message, service) =>
      service === 'records' && message === 'response' ? 1_500 : 0;
    await expect(leader.post()).rejects.toThrow('boom');
    leader.network.conditions = undefined;
    await fixture.pass(20_000);
    expect([await outcomesIn(leader), fixture.reported]).toEqual([
      expect.arrayContaining(['manual failed']),
      ['Job.run failed error'],
    ]);
  });

  it.each<[string, Guards]>([
    ['onFollower', () => [LeaderOnly('default', { onFollower: 'skip' })]],
    ['onBusy', () => [Locked('key', { onBusy: 'skip' })]],
  ])("skips if %s is set to 'skip'", async (_name, guards) => {
    const [first, second] = await start(guards);
    await first.locks.acquire('key');
    expect(await second.post()).toBeUndefined();
    await fixture.pass(10_000);
    expect([fixture.ran, fixture.logged]).toEqual([[], []]);
  });

  it('passes on and reports the error of a call with arguments, and never repeats it without them', async () => {
    const fail = (customer: string): Promise<never> => Promise.reject(new Error(`no ${customer}`));
    const [first] = await start(() => [OncePerTick({ retry: { times: 3 } })], fail);
    await expect(first.post('ada')).rejects.toThrow('no ada');
    await fixture.pass(120_000);
    expect([fixture.ran, fixture.reported]).toEqual([['instance-1 manual'], ['Job.run failed error']]);
  });

  it('does not let a call with arguments absorb a trigger', async () => {
    const [first] = await start(() => [LeaderOnly()]);
    await first.post('ada');
    await first.jobs.trigger('Job.run');
    await fixture.pass(10_000);
    expect(fixture.ran).toHaveLength(2);
  });

  it('reports a run whose instance crashes', async () => {
    const [first] = await start(
      () => [OncePerTick()],
      () => new Gate().opened,
    );
    void asRoute(() => first.call());
    await fixture.pass(1_000);
    first.crash();
    await fixture.pass(60_000);
    expect(fixture.reported).toEqual(['Job.run died crashed']);
  });

  it('leaves the run to another instance during shutdown', async () => {
    const [first] = await start(() => [OncePerTick()]);
    await first.locks.onModuleDestroy();
    await first.post();
    await fixture.pass(20_000);
    expect(fixture.ran).toEqual(['instance-2 manual']);
  });

  it('runs a call once that shutdown finds waiting for an earlier run', async () => {
    const gate = new Gate();
    const [first, second] = await start(
      () => [OncePerTick({ overlap: 'queue' })],
      () => gate.opened,
    );
    const calls = [asRoute(() => second.call())];
    await fixture.pass(100);
    calls.push(asRoute(() => first.call()));
    await fixture.pass(100);
    await fixture.cluster.stop(first);
    gate.open();
    await fixture.pass(20_000);
    expect(await Promise.all(calls)).toEqual(['instance-2', undefined]);
    expect(fixture.ran).toHaveLength(2);
  });

  it('fails if the run is cancelled while it waits', async () => {
    const [first, second] = await start(() => [OncePerTick(), Locked('key')]);
    const lease = await second.locks.acquire('key');
    const outcome = asRoute(() => first.call()).catch((error: unknown) => error);
    await fixture.pass(100);
    await second.jobs.cancel((await second.jobs.runs('Job.run'))[0]!.id);
    await fixture.pass(10_000);
    await lease.release();
    await fixture.pass(10_000);
    expect([await outcome, fixture.ran]).toEqual([expect.any(LockUnavailableError), []]);
  });

  it('fails if the run cannot be requested', async () => {
    const [, follower] = await start(() => [LeaderOnly()]);
    follower.cut('before');
    await expect(follower.post()).rejects.toThrow(
      /^Job\.run did not run.*request for a run was not confirmed/,
    );
  });

  it('refuses on a follower if the interval is too short for a history', async () => {
    const [, follower] = await startTwo(fixture, () => [Interval(4_000), LeaderOnly()]);
    await expect(follower.post()).rejects.toThrow(NotLeaderError);
  });

  it.each<[string, (call: () => unknown) => Promise<unknown>]>([
    ['a timer that has outlived its route', afterRoute],
    ['a listener of its event', (call) => asRoute(() => dispatchDetached(call))],
  ])('adds no run for %s, and warns once', async (_name, from) => {
    const both = await start(() => [LeaderOnly()]);
    for (const one of [...both, ...both]) await from(() => one.call());
    await fixture.pass(10_000);
    expect([fixture.ran, fixture.logged]).toEqual([
      ['instance-1 cron', 'instance-1 cron'],
      [expect.stringMatching(/^Job\.run was called directly and did not run.*trigger\("Job\.run"\)/)],
    ]);
  });
});

describe('without job records', () => {
  const fixture = new ClusterFixture({ records: false });

  it.each<[string, Guards]>([
    ['@LeaderOnly', () => [LeaderOnly()]],
    ['@Sharded', () => [sharded(1)]],
  ])('%s runs where it may, and fails elsewhere', async (_name, guards) => {
    const [first, second] = await startTwo(fixture, () => [daily(), ...guards()]);
    expect(await first.post()).toBe('instance-1');
    await expect(second.post()).rejects.toThrow(/does not lead|owns no shards.*records: false/);
  });

  it('@OncePerTick runs', async () => {
    const [, second] = await startTwo(fixture, () => [daily(), OncePerTick()]);
    expect(await second.post()).toBe('instance-2');
  });
});
