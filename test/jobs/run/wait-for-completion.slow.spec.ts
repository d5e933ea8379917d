import { once } from 'node:events';
import { Readable } from 'node:stream';
import { describe, expect, it, jest } from '@jest/globals';
import { applyDecorators, type Provider } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { Cron, SchedulerRegistry } from '@nestjs/schedule';
import { from, lastValueFrom, Observable } from 'rxjs';
import {
  currentLease,
  LeaderOnly,
  LeaderService,
  Locked,
  OncePerTick,
  Sharded,
  ShardService,
} from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { isOrchestrator } from '../../../lib/nest/internals/cron-time-class.js';
import { Gate } from '../../support/gate.js';
import type { Instance } from '../../models/jobs/cluster.js';
import { at, ClusterFixture, hang } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const CRON = '*/5 * * * * *';
const GUARDS: [string, () => MethodDecorator][] = [
  ['@LeaderOnly', () => LeaderOnly()],
  ['@OncePerTick', () => OncePerTick()],
  ['@Locked', () => Locked('job')],
  ['@Sharded', () => Sharded({ group: 'g', shards: 1 }) as MethodDecorator],
];
const INTERRUPTED = ['Job.run failed interrupted'];

interface Orchestrator {
  readonly schedulerRegistry: SchedulerRegistry;
  closeCronJobs(): unknown;
  beforeApplicationShutdown(): unknown;
}

/** Makes the installed scheduler shut down like 12.0.4, which waits for its runs, or like 12.0.2. */
function setSchedulerWaits({ app }: Instance, waits: boolean): void {
  const providers = app.get(DiscoveryService).getProviders();
  const orchestrator = providers.map(({ instance }): unknown => instance).find(isOrchestrator);
  function close(this: Orchestrator): unknown {
    const stops = Array.from(this.schedulerRegistry.getCronJobs().values(), async (timer) => timer.stop());
    return waits ? Promise.all(stops) : undefined;
  }
  for (const method of ['closeCronJobs', 'beforeApplicationShutdown'] as const)
    jest.spyOn(Object.getPrototypeOf(orchestrator) as Orchestrator, method).mockImplementation(close);
}

interface Deployment {
  readonly guard?: () => MethodDecorator;
  /** The job's first run, which starts at 02:59:55. */
  readonly work?: (instance: Instance) => Promise<unknown>;
  readonly others?: (instance: Instance) => Provider[];
  readonly waits?: boolean;
}

/** Replaces the instance a second after it has started the first run. */
async function deploy(fixture: ClusterFixture, deployment: Deployment) {
  const { guard = () => LeaderOnly(), work = (one) => sleep(one, 42_000), others, waits = true } = deployment;
  const calls = { first: 0, beside: 0, later: 0 };
  let phase: keyof typeof calls = 'first';
  const start = (): Promise<Instance> =>
    fixture.start((one) => [
      providerWith([Cron(CRON, { name: 'job', waitForCompletion: true }), guard()], async () => {
        calls[phase]++;
        if (phase !== 'first') return;
        phase = 'beside';
        await work(one);
        phase = 'later';
      }),
      ...(others?.(one) ?? []),
    ]);
  const old = await start();
  setSchedulerWaits(old, waits);
  await fixture.until('02:59:56');
  const next = await start();
  await fixture.cluster.stop(old);
  const seconds = Math.round((Date.now() - at('02:59:56')) / 1_000);
  const first = (await next.jobs.runs('Job.run', { limit: 100 })).at(-1);
  await fixture.pass(35_000);
  return { ...calls, seconds, outcome: first?.outcome, next };
}

describe('a waitForCompletion run in a deployment', () => {
  const fixture = new ClusterFixture();

  it.each(GUARDS)('keeps its lease under %s while Nest waits for it', async (_name, guard) => {
    const result = await deploy(fixture, { guard, work: (one) => sleep(one, 27_000) });
    expect(result).toMatchObject({ beside: 0, seconds: 26, outcome: 'done' });
    expect([result.later >= 6, fixture.reported, fixture.logged]).toEqual([true, [], []]);
  });

  it('is interrupted after 5 s if it stops at its signal', async () => {
    const { seconds } = await deploy(fixture, { work: ({ jobs }) => once(jobs.current!.signal, 'abort') });
    expect([seconds, fixture.reported]).toEqual([5, INTERRUPTED]);
  });

  it('may rely on a shutdown hook to end', async () => {
    const gate = new Gate();
    const others = (): Provider[] => [{ provide: 'hook', useValue: { onModuleDestroy: () => gate.open() } }];
    expect(await deploy(fixture, { work: () => gate.opened, others })).toMatchObject({
      seconds: 10,
      outcome: 'done',
    });
  });

  it('is reported before the shutdown hooks if the scheduler does not wait', async () => {
    const onModuleDestroy = (): unknown => fixture.ran.push(...fixture.reported);
    const others = (): Provider[] => [{ provide: 'hook', useValue: { onModuleDestroy } }];
    const { seconds } = await deploy(fixture, { waits: false, others });
    expect([seconds, fixture.ran]).toEqual([10, INTERRUPTED]);
  });

  it('is interrupted when the locks close if its timer was deleted', async () => {
    const work = ({ app }: Instance): Promise<void> => {
      app.get(SchedulerRegistry).deleteCronJob('job');
      return hang();
    };
    expect([(await deploy(fixture, { work })).seconds, fixture.reported]).toEqual([10, INTERRUPTED]);
  });

  it.each<[number, string, () => MethodDecorator[]]>([
    [5, '@LeaderOnly', () => []],
    [1, '@LeaderOnly', () => []],
    [1, '@LeaderOnly and @OncePerTick', () => [OncePerTick()]],
    [5, "misfire: 'last'", () => [OncePerTick({ misfire: 'last' })]],
  ])('has each tick reported that it costs a %i s job with %s', async (seconds, _name, inner) => {
    const others = (one: Instance): Provider[] => [
      providerWith(
        [Cron(`*/${seconds} * * * * *`), LeaderOnly(), ...inner()],
        () => fixture.note(one.jobs.current),
        'Other',
      ),
    ];
    await deploy(fixture, { others, work: (one) => sleep(one, 57_000) });
    await fixture.until('03:02:00.500');
    const ran = fixture.runsOf('Other.run');
    expect(ran).toEqual(ran.toSorted());
    const due = (at('03:02:00') - at(ran[0]!)) / (seconds * 1_000) + 1;
    expect(fixture.alerts).toMatchObject([
      { job: 'Other.run', outcome: 'missed', missedTicks: due - ran.length },
    ]);
    expect(fixture.logged.filter((line) => line.includes('keeps its leader lock'))).toHaveLength(1);
  });

  it.each([
    ['@LeaderOnly', []],
    ['@LeaderOnly and @OncePerTick', [OncePerTick()]],
  ])('leaves the daily tick of another job with %s to the next leader', async (_name, inner) => {
    const others = (one: Instance): Provider[] => [
      providerWith(
        [Cron('10 0 3 * * *', { timeZone: 'UTC' }), LeaderOnly(), ...inner],
        () => fixture.note(one.jobs.current),
        'Other',
      ),
    ];
    await deploy(fixture, { others, work: (one) => sleep(one, 57_000) });
    expect([fixture.ran, fixture.reported]).toEqual([['Other.run 03:00:10'], []]);
  });
});

describe('a waitForCompletion run that the shutdown tells to stop', () => {
  const fixture = new ClusterFixture();
  const leaders = ({ app }: Instance): LeaderService => app.get(LeaderService);
  const stacked =
    (...decorators: (() => MethodDecorator)[]) =>
    (): MethodDecorator =>
      applyDecorators(...decorators.toReversed().map((create) => create()));
  const locked = (): MethodDecorator => Locked('job');
  const sharded = (): MethodDecorator => Sharded({ group: 'g', shards: 1 }) as MethodDecorator;
  const Nested = providerWith([LeaderOnly()], () => true, 'Nested') as new () => { run(): Promise<unknown> };

  /** Twenty steps of a second, each after a check. */
  const loop = (goesOn: (one: Instance) => unknown) => async (one: Instance) => {
    for (let step = 0; step < 20 && (await goesOn(one)); step++) await sleep(one, 1_000);
  };
  const untilAborted = (signalOf: (one: Instance) => AbortSignal) => (one: Instance) =>
    once(signalOf(one), 'abort');
  const passes = (check: () => unknown): Promise<boolean> =>
    Promise.resolve()
      .then(check)
      .then(
        () => true,
        () => false,
      );

  it.each<[string, () => MethodDecorator, NonNullable<Deployment['work']>]>([
    ['the signal of its tick', OncePerTick, loop(() => !currentLease()!.signal.aborted)],
    ['the signal of its term', LeaderOnly, untilAborted(() => currentLease()!.signal)],
    ['the signal of its @Locked', stacked(OncePerTick, locked), untilAborted(() => currentLease()!.signal)],
    [
      'the signal of a nested lock',
      LeaderOnly,
      (one) => one.locks.using('k', ({ signal }) => once(signal, 'abort')),
    ],
    ['the signal of assertLeader', LeaderOnly, untilAborted((one) => leaders(one).assertLeader().signal)],
    [
      'the signal of a shard',
      sharded,
      untilAborted(({ app }) => app.get(ShardService).owned('g')[0]!.signal),
    ],
    ['assertHeld', OncePerTick, loop(() => passes(() => currentLease()!.assertHeld()))],
    ['isLeader', LeaderOnly, loop((one) => leaders(one).isLeader())],
    ['its owned shards', sharded, loop(({ app }) => app.get(ShardService).owned('g').length)],
    ['a skipped @LeaderOnly call', LeaderOnly, loop(({ app }) => app.get(Nested).run())],
  ])('through %s is reported', async (_name, guard, work) => {
    const { seconds, outcome } = await deploy(fixture, { guard, work, others: () => [Nested] });
    expect([seconds < 10, outcome, fixture.reported]).toEqual([true, 'failed', INTERRUPTED]);
  });

  it("is repeated once with onCrash: 'retry'", async () => {
    const guard = (): MethodDecorator => OncePerTick({ onCrash: 'retry' });
    const { next } = await deploy(fixture, { guard, work: untilAborted(() => currentLease()!.signal) });
    const runs = await next.jobs.runs('Job.run', { limit: 100 });
    const attempts = runs.filter(({ tick }) => Number(tick) === at('02:59:55'));
    expect([attempts.map(({ outcome }) => outcome), fixture.reported]).toEqual([['done', 'failed'], []]);
  });

  it.each<[string, () => MethodDecorator]>([
    ...GUARDS,
    ['all three decorators', stacked(LeaderOnly, OncePerTick, locked)],
  ])('stays done under %s if it only takes locks and reads its fencing token', async (_name, guard) => {
    const work = loop((one) => one.locks.using('item', () => currentLease()!.fence));
    expect([(await deploy(fixture, { guard, work })).outcome, fixture.reported]).toEqual(['done', []]);
  });

  it('stays done if it calls a method with atMost, and a single flight', async () => {
    const Limited = providerWith([Locked('item', { atMost: '1m' })], () => true, 'Limited') as typeof Nested;
    const work = loop(
      async ({ app, locks }) =>
        (await app.get(Limited).run()) &&
        locks.singleFlight('value', { cached: () => undefined }, () => true),
    );
    const { outcome, seconds } = await deploy(fixture, { work, others: () => [Limited] });
    expect([outcome, seconds, fixture.reported]).toEqual(['done', 19, []]);
  });

  /** A run that consumes the result of a `@Locked` method. */
  function consuming<T>(
    produce: (one: Instance) => T,
    consume: (result: T, one: Instance) => Promise<unknown>,
    returnType: unknown = Promise,
  ) {
    const decorators = [Locked('item'), Reflect.metadata('design:returntype', returnType)];
    const Producer = providerWith(decorators, () => produce(caller), 'Producer') as typeof Nested;
    let caller: Instance;
    const work = async (one: Instance) => consume((await (caller = one).app.get(Producer).run()) as T, one);
    return deploy(fixture, { work, others: () => [Producer] });
  }

  it('stays done if it awaits a locked Observable', async () => {
    const { outcome } = await consuming<Observable<void>>(
      (one) => from(sleep(one, 20_000)),
      (result) => lastValueFrom(result),
      Observable,
    );
    expect([outcome, fixture.reported]).toEqual(['done', []]);
  });

  it('stays done if it reads a locked stream to its end', async () => {
    async function* rows(one: Instance) {
      await sleep(one, 20_000);
      yield 'row';
    }
    const { outcome } = await consuming(
      (one) => Readable.from(rows(one)),
      (stream) => stream.toArray(),
    );
    expect([outcome, fixture.reported]).toEqual(['done', []]);
  });

  it('through the error of a locked stream is reported', async () => {
    const { outcome } = await consuming(
      () => Readable.from(Array.from({ length: 100 }, () => 1_000)),
      (stream, one) =>
        passes(async () => {
          for await (const ms of stream) await sleep(one, ms as number);
        }),
    );
    expect([outcome, fixture.reported]).toEqual(['failed', INTERRUPTED]);
  });

  it('stays done if it has read the signal of a lock that was released before the shutdown', async () => {
    const work = async (one: Instance): Promise<void> => {
      await one.locks.using('item', ({ signal }) => signal.throwIfAborted());
      await sleep(one, 20_000);
    };
    expect([(await deploy(fixture, { work })).outcome, fixture.reported]).toEqual(['done', []]);
  });

  it('through a signal that a decorator between its guards passes on is reported', async () => {
    let signal!: AbortSignal;
    const passing = (): MethodDecorator => (_target, _property, descriptor: PropertyDescriptor) => {
      descriptor.value = new Proxy(descriptor.value as () => unknown, {
        apply: (method, self, args): unknown => (
          (signal = currentLease()!.signal),
          Reflect.apply(method, self, args)
        ),
      });
    };
    const guard = stacked(OncePerTick, passing, locked);
    const { outcome } = await deploy(fixture, { guard, work: untilAborted(() => signal) });
    expect([outcome, fixture.reported]).toEqual(['failed', INTERRUPTED]);
  });

  it('stays done if the signal that it has read does not abort', async () => {
    const work = loop(() => !currentLease()!.signal.aborted);
    expect([(await deploy(fixture, { guard: locked, work })).outcome, fixture.reported]).toEqual([
      'done',
      [],
    ]);
  });
});

describe('the alert for a waitForCompletion run that blocks its ticks', () => {
  const fixture = new ClusterFixture();

  it.each(GUARDS)('advises atMost only if %s has that option', async (name, guard) => {
    await fixture.start((one) => [
      providerWith([Cron(CRON, { waitForCompletion: true }), guard()], () => sleep(one, 36_000)),
    ]);
    await fixture.until('03:00:32');
    expect(fixture.alerts.map(({ reason, error }) => [reason, error?.includes('atMost')])).toEqual([
      ['blocked', name === '@OncePerTick' || name === '@Locked'],
    ]);
  });
});

describe('an explicit shutdownTimeout', () => {
  const fixture = new ClusterFixture({ shutdownTimeout: '5s' });

  it('ends the lease of a waitForCompletion run', async () => {
    expect([(await deploy(fixture, {})).beside > 0, fixture.reported]).toEqual([true, INTERRUPTED]);
  });
});
