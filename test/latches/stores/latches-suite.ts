import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, type LockBackend, type LockSettings } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchService } from 'nestjs-interlock/latches';
import type { ManualClock } from 'nestjs-interlock/testing';
import { beforeExpiry } from '../../support/before-expiry.js';
import { latchRuntimeOf } from '../../../lib/latches/latch-runtime.js';
import type { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { failure } from '../../support/failure.js';
import { until } from '../../support/until.js';
import { HOSTILE_KEYS } from '../../support/backends/hostile-keys.js';
import { LatchProcesses } from '../support/latch-processes.js';

export interface LatchesSuiteOptions {
  open?(): Promise<void>;
  close?(): Promise<void>;
  /** Another client of the same server. */
  create(): LockBackend;
  /** The server's clock, if the test controls it. */
  readonly clock?: ManualClock;
  /** The first arguments of `latch-child.ts`, or the reason why child processes cannot connect. */
  readonly processes: (() => readonly [kind: string, target: string]) | { readonly absent: string };
}

/** One application instance. */
interface Replica {
  readonly locks: LockService;
  readonly latches: LatchService;
  readonly barriers: BarrierService;
  readonly counters: CounterService;
}

/** The instances of one test. */
class Fixture {
  readonly prefix = `latches-${randomBytes(6).toString('hex')}`;
  private readonly replicas: Replica[] = [];

  constructor(private readonly options: LatchesSuiteOptions) {}

  async replica(settings: LockSettings = {}): Promise<Replica> {
    const { clock } = this.options;
    const locks = new LockService(this.options.create(), {
      prefix: this.prefix,
      callTimeout: '5s',
      ...(clock && { clock }),
      ...settings,
    });
    await locks.start();
    const latches = new LatchService(locks);
    await latches.onModuleInit();
    const replica = {
      locks,
      latches,
      barriers: new BarrierService(locks),
      counters: new CounterService(locks),
    };
    this.replicas.push(replica);
    return replica;
  }

  async all(count: number): Promise<Replica[]> {
    return Promise.all(Array.from({ length: count }, () => this.replica()));
  }

  /** Advances server time and runs pending work. */
  async pass(ms: number): Promise<void> {
    await (this.options.clock?.advance(ms) ?? sleep(ms));
  }

  /** Resolves when pending waits have started. */
  async settled(): Promise<void> {
    await this.pass(50);
    // Requests for one barrier run in order, so this no-op returns after earlier arrivals and departures.
    await Promise.all(
      this.replicas.map((replica) => replica.barriers.reset('phase', Number.MAX_SAFE_INTEGER)),
    );
  }

  async close(): Promise<void> {
    for (const { latches } of this.replicas) latches.onApplicationShutdown();
    await Promise.all(this.replicas.map(({ locks }) => locks.stop()));
  }
}

/** The contract of latches, barriers and counters on every supported server. */
export function describeLatches(name: string, options: LatchesSuiteOptions): void {
  describe(`on ${name},`, () => {
    let fixture = new Fixture(options);
    const scenario: Scenario = (title, body) =>
      it(title, async () => {
        fixture = new Fixture(options);
        await body(fixture);
      });
    beforeAll(async () => {
      Logger.overrideLogger(false);
      await options.open?.();
    });
    afterEach(() => fixture.close());
    afterAll(() => options.close?.());

    latches(scenario);
    barriers(scenario);
    counters(scenario);
    const { processes } = options;
    if (typeof processes === 'function') acrossProcesses(scenario, processes);
  });
}

type Scenario = (title: string, body: (fixture: Fixture) => Promise<void>) => void;

function latches(scenario: Scenario): void {
  scenario('the last count releases all waiters, in one process and in several', async (fixture) => {
    const replicas = await fixture.all(3);
    const [{ latches: first }] = replicas as [Replica];
    expect(await first.open('import', { count: 3 })).toBe(true);
    let passed = 0;
    const waits = replicas.flatMap((replica) =>
      Array.from({ length: 5 }, async () => {
        await replica.latches.wait('import', { timeout: '20s' });
        passed++;
      }),
    );
    await fixture.settled();
    const left: number[] = [];
    for (const replica of replicas) {
      expect(passed).toBe(0);
      left.push(await replica.latches.countDown('import'));
    }
    await Promise.all(waits);
    expect(left).toEqual([2, 1, 0]);
    expect(await first.inspect('import')).toEqual({ count: 3, left: 0 });
  });

  scenario('a late waiter passes immediately until the latch expires', async (fixture) => {
    const [one, two] = (await fixture.all(2)) as [Replica, Replica];
    await beforeExpiry(1_000, async () => {
      await one.latches.open('import', { count: 1, ttl: '1s' });
      await one.latches.countDown('import');
      await two.latches.wait('import', { timeout: 0 });
    });
    await fixture.pass(1_100);
    expect(await two.latches.inspect('import')).toBeNull();
    expect(await one.latches.open('import', { count: 2 })).toBe(true);
    expect(await two.latches.inspect('import')).toEqual({ count: 2, left: 2 });
  });

  scenario('a count of 0 releases waiters, including earlier ones', async (fixture) => {
    const { latches: one } = await fixture.replica();
    const early = one.wait('import', { timeout: Infinity });
    await fixture.settled();
    expect(await one.open('import', { count: 0 })).toBe(true);
    await one.wait('import', { timeout: 0 });
    expect(await one.countDown('import')).toBe(0);
    await fixture.pass(1_100);
    await early;
  });

  scenario('an unopened latch releases no waiter and refuses counts', async (fixture) => {
    const { latches: one } = await fixture.replica();
    const early = one.wait('import', { timeout: '20s' });
    expect(await failure(one.wait('import', { timeout: 0 }))).toMatchObject({
      name: 'LockTimeoutError',
      key: 'import',
      message: expect.stringContaining('it was never opened'),
    });
    expect(await failure(one.countDown('import'))).toMatchObject({
      name: 'LatchNotOpenError',
      key: 'import',
    });
    await one.open('import', { count: 1 });
    await one.countDown('import');
    // opening sends no notification, so the waiter finds it by polling
    await fixture.pass(1_100);
    await early;
  });

  scenario('reopening keeps the progress, and a different count is refused', async (fixture) => {
    const replicas = await fixture.all(3);
    const opened = await Promise.all(replicas.map((replica) => replica.latches.open('import', { count: 2 })));
    expect(opened.filter((isNew) => isNew)).toHaveLength(1);
    const [one, two] = replicas as [Replica, Replica];
    await one.latches.countDown('import');
    expect(await two.latches.open('import', { count: 2 })).toBe(false);
    expect(await two.latches.inspect('import')).toEqual({ count: 2, left: 1 });
    expect(await failure(two.latches.open('import', { count: 3 }))).toMatchObject({
      name: 'LockConfigurationError',
      message: expect.stringContaining('count of 2'),
    });
  });

  scenario('a repeated id counts once, whatever its characters', async (fixture) => {
    const { latches: one } = await fixture.replica();
    const parts = [...HOSTILE_KEYS.filter((key) => key !== ''), 'page-7'];
    await one.open('import', { count: parts.length });
    for (const id of parts) await one.countDown('import', { id });
    expect(await one.inspect('import')).toMatchObject({ left: 0 });
    await one.open('pages', { count: 3 });
    expect(await one.countDown('pages', { id: 'a' })).toBe(2);
    expect(await one.countDown('pages', { id: 'a' })).toBe(2);
    expect(await one.countDown('pages', { id: 'b' })).toBe(1);
  });

  scenario('a hundred concurrent counts all apply, and surplus counts are ignored', async (fixture) => {
    const replicas = await fixture.all(4);
    await replicas[0]?.latches.open('import', { count: 90 });
    const counts = replicas.flatMap(({ latches: all }) =>
      Array.from({ length: 25 }, () => all.countDown('import')),
    );
    const left = await Promise.all(counts);
    const expected = [...Array.from({ length: 90 }, (_, nth) => nth), ...Array.from({ length: 10 }, () => 0)];
    expect(left.sort((a, b) => a - b)).toEqual(expected.sort((a, b) => a - b));
  });

  scenario('a wait times out and reports the remaining count', async (fixture) => {
    const { latches: one } = await fixture.replica();
    await one.open('import', { count: 3 });
    await one.countDown('import');
    let isOver = false;
    const wait = failure(one.wait('import', { timeout: 500 })).finally(() => (isOver = true));
    await fixture.pass(300);
    expect(isOver).toBe(false);
    await fixture.pass(300);
    const error = await wait;
    expect(error).toMatchObject({ name: 'LockTimeoutError', message: expect.stringContaining('2 of 3') });
    expect((error as { waitedMs: number }).waitedMs).toBeGreaterThanOrEqual(499);
  });

  scenario('an abort rejects a wait immediately with its reason', async (fixture) => {
    const { latches: one, barriers: other } = await fixture.replica();
    for (const wait of [
      (signal: AbortSignal) => one.wait('import', { timeout: '20s', signal }),
      (signal: AbortSignal) => other.wait('phase', { parties: 2, timeout: '20s', signal }),
    ]) {
      const controller = new AbortController();
      const waiting = failure(wait(controller.signal));
      await fixture.settled();
      const reason = new Error('enough');
      controller.abort(reason);
      expect(await waiting).toBe(reason);
      expect(await failure(wait(controller.signal))).toBe(reason);
    }
  });

  scenario('distinct names and prefixes never collide', async (fixture) => {
    const one = await fixture.replica();
    const stranger = await fixture.replica({ prefix: `${fixture.prefix}-other` });
    const names = HOSTILE_KEYS.filter((key) => key !== '');
    await Promise.all(names.map((name) => one.latches.open(name, { count: 1 })));
    await one.latches.countDown(names[0] ?? '');
    const left = await Promise.all(names.map(async (name) => (await one.latches.inspect(name))?.left));
    expect(left).toEqual(names.map((_, nth) => (nth === 0 ? 0 : 1)));
    expect(await stranger.latches.inspect(names[0] ?? '')).toBeNull();
  });

  scenario('shutdown rejects waiters', async (fixture) => {
    const { latches: one, barriers: other } = await fixture.replica();
    const waits = [
      failure(one.wait('import', { timeout: '20s' })),
      failure(other.wait('phase', { parties: 2, timeout: '20s' })),
    ];
    await fixture.settled();
    one.onApplicationShutdown();
    for (const error of await Promise.all(waits))
      expect(error).toMatchObject({
        name: 'LockUnavailableError',
        message: expect.stringContaining('shutting down'),
      });
  });

  scenario('invalid arguments throw descriptive errors', async (fixture) => {
    const { latches: one, barriers: two, counters: three } = await fixture.replica();
    const wrong: [() => Promise<unknown>, RegExp][] = [
      [() => one.open('', { count: 1 }), /^The name of a latch is ""/],
      [() => one.open(undefined as never, { count: 1 }), /^The name of a latch is undefined/],
      [() => one.open('a', {} as never), /^count is undefined; expected an integer from 0/],
      [() => one.open('a', { count: -1 }), /^count is -1/],
      [() => one.open('a', { count: 1.5 }), /^count is 1.5/],
      [() => one.open('a', { count: 1, ttl: 1 }), /^ttl is 1; it must be between 1000 ms/],
      [() => one.open('a', { count: 1, size: 2 } as never), /^There is no option "size" of open/],
      [() => one.countDown('a', { id: '' }), /^id is ""/],
      [() => one.wait('a', { timeout: -1 }), /^timeout is -1/],
      [() => one.wait('a', { signal: 'stop' as never }), /^signal is "stop"/],
      [() => two.wait('a', {} as never), /^parties is undefined/],
      [() => two.wait('a', { parties: 2, ttl: '1 week' }), /^ttl is "1 week"/],
      [() => two.reset('a', 0), /^round is 0/],
      [() => three.reserve('a', 10_001), /^count is 10001; expected an integer from 1 to 10000/],
      [() => three.add('a', 0.5), /^by is 0.5/],
      [() => three.add('a', 1, { fence: undefined as never }), /^fence is undefined/],
      [() => three.add('a', 1, { fence: 7 as never }), /^fence is 7; .* a bigint/],
    ];
    for (const [call, message] of wrong)
      expect(await failure(call())).toMatchObject({ message: expect.stringMatching(message) });
  });
}

function barriers(scenario: Scenario): void {
  scenario('no party passes until all have arrived, and rounds are numbered', async (fixture) => {
    const replicas = await fixture.all(3);
    let inRound = 0;
    const work = replicas.map(async ({ barriers: barrier }) => {
      const rounds: number[] = [];
      for (let round = 0; round < 10; round++) {
        inRound++;
        const passed = await barrier.wait('phase', { parties: 3, timeout: '20s' });
        expect(inRound).toBeGreaterThanOrEqual(3 * (round + 1));
        rounds.push(passed.round);
      }
      return rounds;
    });
    const expected = Array.from({ length: 10 }, (_, nth) => nth + 1);
    expect(await Promise.all(work)).toEqual([expected, expected, expected]);
  });

  scenario('a fourth party at a barrier of three starts the next round', async (fixture) => {
    const [one, two] = (await fixture.all(2)) as [Replica, Replica];
    const rounds: number[] = [];
    const come = async ({ barriers: barrier }: Replica): Promise<void> => {
      rounds.push((await barrier.wait('phase', { parties: 3, timeout: '20s' })).round);
    };
    const comers = [one, two, one, two].map(come);
    await fixture.pass(1_500);
    await until(() => rounds.length >= 3, 'the first round ends');
    expect(rounds).toEqual([1, 1, 1]);
    await Promise.all([...comers, come(one), come(two)]);
    expect(rounds).toEqual([1, 1, 1, 2, 2, 2]);
  });

  scenario('a crashed party expires, and the others learn how many are missing', async (fixture) => {
    const [dead, one, two] = (await fixture.all(3)) as [Replica, Replica, Replica];
    const desk = latchRuntimeOf(dead.locks);
    // arrives and sends no heartbeat
    const arrival = { id: desk.nextId(), parties: 3, ttlMs: 1_000, round: 0, endedRound: 0 };
    await desk.request('arrive', (steps) => steps.arrive(desk.keyOf('barrier', 'phase'), arrival, ''));
    const first = failure(one.barriers.wait('phase', { parties: 3, timeout: '2s' }));
    await fixture.pass(1_200);
    const second = failure(two.barriers.wait('phase', { parties: 3, timeout: '20s' }));
    await fixture.pass(1_000);
    expect(await first).toMatchObject({
      name: 'LockTimeoutError',
      message: expect.stringContaining('1 of 3 were missing in round 1'),
    });
    expect(await second).toMatchObject({ name: 'BarrierBrokenError', round: 1, missing: 1 });
  });

  scenario("a party with a short ttl does not shorten another party's", async (fixture) => {
    const [paused, one, two] = (await fixture.all(3)) as [Replica, Replica, Replica];
    const desk = latchRuntimeOf(paused.locks);
    // arrives and sends no heartbeat
    const arrival = { id: desk.nextId(), parties: 3, ttlMs: 600_000, round: 0, endedRound: 0 };
    await desk.request('arrive', (steps) => steps.arrive(desk.keyOf('barrier', 'phase'), arrival, ''));
    const brief = one.barriers.wait('phase', { parties: 3, ttl: '1s', timeout: '1m' });
    await fixture.settled();
    await fixture.pass(1_200);
    const last = two.barriers.wait('phase', { parties: 3, timeout: '10s' });
    expect(await Promise.all([brief, last])).toEqual([{ round: 1 }, { round: 1 }]);
  });

  scenario('a broken barrier rejects later parties until it is reset or recovers', async (fixture) => {
    const [one, two] = (await fixture.all(2)) as [Replica, Replica];
    const late = failure(one.barriers.wait('phase', { parties: 2, timeout: 1_000 }));
    await fixture.pass(1_100);
    expect(await late).toMatchObject({ name: 'LockTimeoutError' });
    const broken = { name: 'BarrierBrokenError', round: 1, missing: 1 };
    expect(await failure(two.barriers.wait('phase', { parties: 2 }))).toMatchObject(broken);
    expect(await one.barriers.reset('phase', 2)).toBe(false);
    expect(await one.barriers.reset('phase', 1)).toBe(true);
    expect(await one.barriers.reset('phase', 1)).toBe(false);
    const meet = (): Promise<unknown> =>
      Promise.all([one, two].map(({ barriers: all }) => all.wait('phase', { parties: 2, timeout: '20s' })));
    expect(await meet()).toEqual([{ round: 2 }, { round: 2 }]);
    const again = failure(two.barriers.wait('phase', { parties: 2, timeout: 300 }));
    await fixture.pass(400);
    expect(await again).toMatchObject({ name: 'LockTimeoutError' });
    await fixture.pass(400);
    expect(await meet()).toEqual([{ round: 4 }, { round: 4 }]);
  });

  scenario('an aborted party is removed immediately and can be replaced', async (fixture) => {
    const [one, two, three] = (await fixture.all(3)) as [Replica, Replica, Replica];
    const controller = new AbortController();
    const { signal } = controller;
    const gone = failure(one.barriers.wait('phase', { parties: 2, timeout: '20s', signal }));
    await fixture.settled();
    controller.abort(new Error('enough'));
    await gone;
    await fixture.settled();
    let passed = 0;
    const wait = async ({ barriers: barrier }: Replica): Promise<void> => {
      await barrier.wait('phase', { parties: 2, timeout: '20s' });
      passed++;
    };
    const second = wait(two);
    await fixture.pass(200);
    expect(passed).toBe(0);
    await Promise.all([second, wait(three)]);
  });

  scenario('a different number of parties is refused without affecting the others', async (fixture) => {
    const [one, two] = (await fixture.all(2)) as [Replica, Replica];
    const first = one.barriers.wait('phase', { parties: 2, timeout: '20s' });
    await fixture.settled();
    expect(await failure(two.barriers.wait('phase', { parties: 3 }))).toMatchObject({
      name: 'LockConfigurationError',
      message: expect.stringMatching(/^parties is 3, but the callers already waiting .* passed 2/),
    });
    expect(await two.barriers.wait('phase', { parties: 2 })).toEqual({ round: 1 });
    expect(await first).toEqual({ round: 1 });
  });
}

function counters(scenario: Scenario): void {
  scenario('ids are unique, singly and in blocks', async (fixture) => {
    const replicas = await fixture.all(3);
    // the first reservation may wait for the clock
    await replicas[0]?.counters.next('invoice');
    const taken = replicas.flatMap(({ counters: ids }) => [
      ...Array.from({ length: 10 }, async () => ids.reserve('invoice', 1_000)),
      ...Array.from({ length: 30 }, async () => {
        const id = await ids.next('invoice');
        return { first: id, last: id };
      }),
    ]);
    const blocks = (await Promise.all(taken)).sort((a, b) => (a.first < b.first ? -1 : 1));
    blocks.forEach(({ first, last }, nth) => {
      expect([0n, 999n]).toContain(last - first);
      if (nth > 0) expect(first).toBeGreaterThan(blocks[nth - 1]?.last ?? 0n);
    });
    const next = await replicas[2]?.counters.next('invoice');
    expect(next).toBeGreaterThan(blocks.at(-1)?.last ?? 0n);
    expect(Number.isSafeInteger(Number(next))).toBe(true);
  });

  scenario('a counter sums the additions of all instances, and can be removed', async (fixture) => {
    const replicas = await fixture.all(3);
    const [{ counters: one }] = replicas as [Replica];
    expect(await one.get('sold')).toBe(0n);
    const sums = await Promise.all(
      replicas.flatMap(({ counters: all }) => Array.from({ length: 20 }, () => all.add('sold'))),
    );
    expect(new Set(sums).size).toBe(60);
    expect(await one.get('sold')).toBe(60n);
    expect(await one.add('sold', -61)).toBe(-1n);
    expect(await one.add('sold', 2n ** 60n)).toBe(2n ** 60n - 1n);
    expect(await one.remove('sold')).toBe(true);
    expect(await one.remove('sold')).toBe(false);
    expect(await one.get('sold')).toBe(0n);
  });

  scenario('an addition with a stale fencing token is rejected', async (fixture) => {
    const { counters: one, locks } = await fixture.replica();
    const before = await locks.acquire('shop');
    await before.release();
    const after = await locks.acquire('shop');
    await one.add('sold', 1, { fence: before.fence });
    await one.add('sold', 1, { fence: after.fence });
    expect(await failure(one.add('sold', 1, { fence: before.fence }))).toMatchObject({
      name: 'StaleFenceError',
      fence: before.fence,
      newestFence: after.fence,
    });
    // an addition without a token is not fenced
    expect(await one.add('sold')).toBe(3n);
    expect(await one.add('sold', 1, { fence: 2n ** 62n })).toBe(4n);
    expect(await failure(one.add('sold', 1, { fence: after.fence }))).toMatchObject({
      newestFence: 2n ** 62n,
    });
    await after.release();
  });
}

function acrossProcesses(scenario: Scenario, reach: () => readonly [kind: string, target: string]): void {
  let library: CompiledLibrary;
  beforeAll(async () => {
    library = await LatchProcesses.compile();
  });
  afterAll(() => library[Symbol.asyncDispose]());

  scenario('processes count down one latch and get unique ids', async (fixture) => {
    await using processes = new LatchProcesses(library, [...reach(), fixture.prefix]);
    const { latches: one } = await fixture.replica();
    await one.open('work', { count: 20 });
    const workers = Array.from({ length: 4 }, () => processes.start('work', '5'));
    await one.wait('work', { timeout: '60s' });
    const blocks = (await Promise.all(workers.map((worker) => worker.end()))).flat();
    expect(blocks).toHaveLength(20);
    const firsts = blocks.map(BigInt).sort((a, b) => (a < b ? -1 : 1));
    firsts.forEach(
      (first, nth) => nth > 0 && expect(first - (firsts[nth - 1] ?? 0n)).toBeGreaterThanOrEqual(1_000n),
    );
  });

  scenario('a process killed at a barrier is replaced by its successor', async (fixture) => {
    await using processes = new LatchProcesses(library, [...reach(), fixture.prefix]);
    const { barriers: one } = await fixture.replica();
    const killed = processes.start('meet', '3');
    await killed.line();
    const others = [one.wait('phase', { parties: 3, timeout: '60s' })];
    await killed.kill();
    // longer than its lease at the barrier
    await fixture.pass(1_500);
    let passed = 0;
    for (const other of others) void other.then(() => passed++);
    others.push(one.wait('phase', { parties: 3, timeout: '60s' }));
    await fixture.pass(300);
    expect(passed).toBe(0);
    const successor = processes.start('meet', '3');
    expect(await Promise.all(others)).toEqual([{ round: 1 }, { round: 1 }]);
    expect(await successor.end()).toEqual(['there', '1']);
  });
}
