import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { Claim, Grant, LockBackend, LockMode, PendingClaim } from '../../../lib/spi/lock-backend.js';
import { checkTiming, retryOnOverload } from '../../../lib/testing/contract/overload-detector.js';
import { busy, granted, RedisFixture, until } from '../../support/backends/redis-fixture.js';

const FEW = 100;
const MANY = 1_000;
/** The fastest sample counts, because other processes may interrupt. */
const SAMPLES = 9;

/** The server cost of one operation. */
interface Work {
  /** Commands, those inside of the script included. */
  readonly commands: number;
  /** 0 if only one sample is possible, which would be too noisy. */
  readonly timeUs: number;
}

type Step = (nth: number) => Promise<unknown>;

describe('the cost of the Redis wait queue', () => {
  let fixture: RedisFixture;
  let backend: LockBackend;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  const claimVariants: Record<LockMode, Partial<Claim>> = {
    exclusive: {},
    shared: { mode: 'shared' },
    permits: { mode: 'permits', take: 1, of: 20_000 },
  };

  it.each(['exclusive', 'shared', 'permits'] as const)(
    'is the same per operation for 1,000 waiters as for 100 (%s)',
    async (mode) => {
      const few = await workByStep(mode, FEW);
      const many = await workByStep(mode, MANY);
      expect([...many.keys()]).toEqual([...few.keys()]);
      for (const [step, { commands, timeUs }] of many) {
        const less = few.get(step)!;
        expect([step, commands, commands <= 2 * less.commands + 10]).toEqual([step, commands, true]);
        expect([step, timeUs, less.timeUs, timeUs <= 4 * less.timeUs + 500]).toEqual([
          step,
          timeUs,
          less.timeUs,
          true,
        ]);
      }
    },
  );

  /** Measures each operation on a held lock with this many waiters. */
  async function workByStep(mode: LockMode, places: number): Promise<Map<string, Work>> {
    ({ backend } = await fixture.connect());
    const claimOptions = claimVariants[mode];
    const holder = await granted(backend, fixture.claim({ ttlMs: 60_000 }));
    const claims = Array.from({ length: places }, () => fixture.claim({ ...claimOptions, queue: true }));
    const line: PendingClaim[] = [];
    for (let at = 0; at < places; at += 500) {
      line.push(...(await Promise.all(claims.slice(at, at + 500).map((claim) => busy(backend, claim)))));
      await backend.heartbeatWaiters?.(claims.slice(0, at + 500));
    }
    const last = line.length - 1;
    const steps: [string, Step][] = [
      ['a newcomer without a place', () => busy(backend, fixture.claim(claimOptions))],
      ['a newcomer', () => busy(backend, fixture.claim({ ...claimOptions, queue: true }))],
      ['the last asks', (nth) => line[last - nth]!.retry()],
      ['the first asks', (nth) => line[nth]!.retry()],
      ['one in the middle leaves', (nth) => backend.abandon(claims[places / 2 + nth]!)],
      ['abandoning an unknown owner', () => backend.abandon(fixture.claim({ ...claimOptions, queue: true }))],
      ['a look', () => backend.inspect('trial:key')],
      ['a renewal', () => backend.renew([holder])],
    ];
    const work = new Map<string, Work>();
    for (const [name, step] of steps) work.set(name, await measured(claims, step));
    work.set('the release', await measured(claims, () => backend.release(holder), 1));
    work.set('the last asks when it is open', await measured(claims, (nth) => line[last - nth]!.retry()));
    work.set(
      'a newcomer when it is open',
      await measured(claims, () => busy(backend, fixture.claim({ ...claimOptions, queue: true }))),
    );
    const firsts: unknown[] = [];
    const enter = async (nth: number): Promise<void> => void firsts.push(await line[nth]!.retry());
    work.set('the first ones come in', await measured(claims, enter, mode === 'exclusive' ? 1 : SAMPLES));
    for (const one of firsts) expect(one).toHaveProperty('fence');
    const leave: Step = (nth) => backend.release(firsts[nth] as Grant);
    work.set('they leave', await measured(claims, leave, firsts.length));
    work.set('an eviction', await measured(claims, () => backend.evict('trial:key')));
    await fixture.clear();
    return work;
  }

  /** Sends heartbeats first, so that the operation has no expired entries to purge. */
  async function measured(claims: readonly Claim[], step: Step, samples = SAMPLES): Promise<Work> {
    const works: Work[] = [];
    for (let nth = 0; nth < samples; nth++) {
      await backend.heartbeatWaiters?.(claims);
      await fixture.admin.config('RESETSTAT');
      await step(nth);
      works.push(await workSoFar());
    }
    const [shortest] = works.sort((a, b) => a.timeUs - b.timeUs);
    return works.length > 1 ? shortest! : { ...shortest!, timeUs: 0 };
  }

  async function workSoFar(): Promise<Work> {
    const stats = await fixture.admin.info('commandstats');
    let commands = 0;
    let timeUs = 0;
    for (const [, name, calls, usec] of stats.matchAll(/cmdstat_(\S+):calls=(\d+),usec=(\d+)/g)) {
      if (name === 'evalsha') timeUs += Number(usec);
      else if (!name!.startsWith('config') && name !== 'info') commands += Number(calls);
    }
    return { commands, timeUs };
  }

  it('admits many readers through notifications alone, in any retry order', () =>
    // Waiters without a heartbeat for a second are not notified.
    retryOnOverload(async () => {
      await fixture.clear();
      ({ backend } = await fixture.connect());
      const writer = await granted(backend, fixture.claim());
      const claims = Array.from({ length: 300 }, () => fixture.claim({ mode: 'shared', queue: true }));
      const readers = await Promise.all(claims.map((claim) => busy(backend, claim)));
      const inside = new Set<PendingClaim>();
      const notified: PendingClaim[] = [];
      for (const place of readers) place.onHint(() => void notified.push(place));
      await backend.heartbeatWaiters?.(claims);
      await backend.release(writer);
      while (inside.size < readers.length) {
        await until(() => notified.length > 0, `a hint for more than ${inside.size} of them`, 10_000);
        // The last one notified retries first.
        for (let place = notified.pop(); place; place = notified.pop())
          if ('fence' in (await place.retry())) inside.add(place);
      }
      expect((await backend.inspect('trial:key'))?.holders).toHaveLength(300);
    }));

  it('purges many dead waiters in batches and serves the next live one', async () => {
    ({ backend } = await fixture.connect());
    const holder = await granted(backend, fixture.claim());
    const { backend: there } = await fixture.connect();
    const dead = Array.from({ length: 1_000 }, () => fixture.claim({ queue: true }));
    await Promise.all(dead.map((claim) => busy(there, claim)));
    await there.stop();
    const claim = fixture.claim({ queue: true });
    const next = await busy(backend, claim);
    await backend.release(holder);
    const freedMs = performance.now();
    let answer: Grant | PendingClaim = next;
    await until(async () => {
      if ((await backend.heartbeatWaiters?.([claim]))?.[0]) answer = await next.retry();
      return 'fence' in answer;
    }, 'the turn of the one behind them');
    // Generous for a slow machine; expiring them one by one would take 15 minutes.
    checkTiming(() => expect(performance.now() - freedMs).toBeLessThan(15_000));
    expect((await backend.inspect('trial:key'))?.waiting).toBe(0);
  });
});
