import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import { LockError, LockLostError, ShardService, type Shard } from 'nestjs-interlock';
import { quota } from '../../lib/sharding/shard-settings.js';
import { Gate } from '../support/gate.js';
import { ElectionFixture, type Member } from '../support/apps/election-fixture.js';

const GROUP = { group: 'imports', shards: 16, ttl: '2s' } as const;
const TTL_MS = 2_000;

interface Replica extends Member {
  readonly shards: ShardService;
}

async function replica(troupe: ElectionFixture, count: number = GROUP.shards): Promise<Replica> {
  const member = await troupe.member();
  const shards = new ShardService(member.locks);
  shards.join({ ...GROUP, shards: count });
  shards.onApplicationBootstrap();
  troupe.alsoCloses(member, () => shards.onModuleDestroy());
  return { ...member, shards };
}

const owned = ({ shards }: Replica): readonly Shard[] => shards.owned('imports');
const counts = (replicas: readonly Replica[]): number[] => replicas.map((one) => owned(one).length);

/** Returns the owner of each shard; fails if one has two. */
function map(replicas: readonly Replica[]): Map<number, string> {
  const owners = new Map<number, string>();
  for (const one of replicas) {
    for (const { index } of owned(one)) {
      expect({ index, owner: owners.get(index) }).toEqual({ index, owner: undefined });
      owners.set(index, one.name);
    }
  }
  return owners;
}

const moved = (before: Map<number, string>, after: Map<number, string>): number =>
  [...after].filter(([index, owner]) => before.get(index) !== owner).length;

describe('quotas', () => {
  it('add up, differ by one at most, and move no more than they have to', () => {
    for (let shards = 1; shards <= 40; shards++) {
      for (let replicas = 1; replicas <= 12; replicas++) {
        const shares = Array.from({ length: replicas }, (_, older) => quota(shards, older, replicas));
        expect(shares.reduce((sum, share) => sum + share, 0)).toBe(shards);
        expect(Math.max(...shares) - Math.min(...shares)).toBeLessThanOrEqual(1);
        const withOneMore = shares.map((_, older) => quota(shards, older, replicas + 1));
        withOneMore.forEach((share, older) => expect(share).toBeLessThanOrEqual(shares[older] ?? 0));
        // the instance at `left` leaves, and later ones move up
        for (let left = 0; left < replicas - 1; left++) {
          shares.forEach((share, older) => {
            if (older === left) return;
            const now = quota(shards, older - (older > left ? 1 : 0), replicas - 1);
            expect(now).toBeGreaterThanOrEqual(share);
          });
        }
      }
    }
  });
});

describe('a change of the count', () => {
  it('gives the new count no shard until every older instance with the old one has left', async () => {
    const troupe = new ElectionFixture();
    const old = [await replica(troupe, 4), await replica(troupe, 4)];
    const next = [await replica(troupe, 8), await replica(troupe, 8)];
    await troupe.clock.advance(3 * TTL_MS);
    expect([counts(old), counts(next)]).toEqual([
      [2, 2],
      [0, 0],
    ]);
    await old[0]!.shards.onModuleDestroy();
    await troupe.clock.advance(3 * TTL_MS);
    expect([counts(old), counts(next)]).toEqual([
      [0, 4],
      [0, 0],
    ]);
    await old[1]!.shards.onModuleDestroy();
    await troupe.clock.advance(3 * TTL_MS);
    expect(counts(next)).toEqual([4, 4]);
  });

  it('ends the shards of an old instance that loses its membership', async () => {
    const troupe = new ElectionFixture();
    const old = await replica(troupe, 4);
    const next = await replica(troupe, 8);
    await troupe.clock.advance(TTL_MS);
    const signals = owned(old).map(({ signal }) => signal);
    const [member] = (await old.locks.inspect('shards:imports'))!.holders;
    await next.locks.forceRelease('shards:imports', { fence: member!.fence });
    await troupe.clock.advance(TTL_MS / 2);
    expect(signals.map(({ reason }) => reason instanceof LockLostError)).toEqual([true, true, true, true]);
    await troupe.clock.advance(3 * TTL_MS);
    expect(counts([old, next])).toEqual([0, 8]);
  });
});

describe('many shards', () => {
  const SHARDS = 256;
  const isSpread = (replicas: readonly Replica[]): boolean => {
    const all = counts(replicas);
    const sum = all.reduce((total, count) => total + count, 0);
    return sum === SHARDS && Math.max(...all) - Math.min(...all) <= 1;
  };
  const calls = (replicas: readonly Replica[]): number =>
    replicas.reduce((sum, { backend }) => sum + backend.calls.length, 0);

  it.each([4, 32])(
    'are spread over %i replicas that start together, with a few requests per shard and replica',
    async (size) => {
      const troupe = new ElectionFixture();
      const all: Replica[] = [];
      for (let count = 0; count < size; count++) {
        all.push(await replica(troupe, SHARDS));
        await troupe.clock.advance(10);
      }
      await troupe.until(() => isSpread(all), 2 * TTL_MS);
      expect(map(all).size).toBe(SHARDS);
      expect(calls(all)).toBeLessThan(4 * SHARDS + 40 * size);

      // after an instance is replaced, only the shards that move are requested
      const before = calls(all);
      const [leaver] = all.splice(2, 1) as [Replica];
      const left = leaver.backend.calls.length;
      await troupe.shutDown(leaver);
      await troupe.until(() => isSpread(all), 2 * TTL_MS);
      all.push(await replica(troupe, SHARDS));
      await troupe.until(() => isSpread(all), 2 * TTL_MS);
      expect(calls(all) - (before - left)).toBeLessThan((4 * SHARDS) / size + 12 * size);
    },
  );

  it('have one shard map entry per instance, even after a failed release', async () => {
    const troupe = new ElectionFixture();
    const first = await replica(troupe, SHARDS);
    await troupe.until(() => isSpread([first]), TTL_MS);
    first.backend.plan = ({ method, key }) =>
      method === 'claim' && key?.includes('shard-map') ? 'before' : undefined;
    const second = await replica(troupe, SHARDS);
    await troupe.clock.advance(TTL_MS);
    troupe.heal(first);
    await troupe.until(() => isSpread([first, second]), TTL_MS);
    await troupe.clock.advance(TTL_MS);
    expect((await first.locks.inspect('shard-map:imports'))?.holders).toHaveLength(2);
  });

  it('are acquired even if their previous owners published no shard map', async () => {
    const troupe = new ElectionFixture();
    const silent = await troupe.member();
    const leases = await Promise.all(
      Array.from({ length: SHARDS }, (_, index) => silent.locks.acquire(`shards:imports/${index}`)),
    );
    const one = await replica(troupe, SHARDS);
    await troupe.clock.advance(TTL_MS);
    expect(owned(one)).toEqual([]);
    await Promise.all(leases.map((lease) => lease.release()));
    await troupe.until(() => isSpread([one]), TTL_MS);
  });
});

describe('sixteen shards', () => {
  it('are acquired outside the request scope of the caller that joined', async () => {
    const troupe = new ElectionFixture();
    const one = await replica(troupe);
    const requests = new AsyncLocalStorage<string>();
    const seen = new Set<unknown>();
    one.locks.events$.subscribe(() => void seen.add(requests.getStore()));
    requests.run('the first', () => one.shards.join({ ...GROUP, group: 'late' }));
    await troupe.until(() => one.shards.owned('late').length === 16, 2 * TTL_MS);
    expect([...seen]).toEqual([undefined]);
  });

  it('are spread over 1, 4, 3 and 1 replicas in time, with minimal moves and one owner each', async () => {
    const troupe = new ElectionFixture();
    const first = await replica(troupe);
    const all = [first];
    await troupe.until(() => owned(first).length === 16, 2 * TTL_MS);
    const fences = new Map(owned(first).map(({ index, fence }) => [index, fence]));
    let before = map(all);

    for (const [share, mostMoves] of [
      [[8, 8], 8],
      [[6, 5, 5], 6],
      [[4, 4, 4, 4], 5],
    ] as const) {
      all.push(await replica(troupe));
      await troupe.until(() => (map(all), String(counts(all)) === String(share)), 2 * TTL_MS);
      expect(moved(before, map(all))).toBeLessThanOrEqual(mostMoves);
      before = map(all);
    }
    // one instance shuts down, and one becomes unresponsive
    const [leaver] = all.splice(1, 1) as [Replica];
    await troupe.shutDown(leaver);
    await troupe.until(() => (map(all), String(counts(all)) === '6,5,5'), 2 * TTL_MS);
    expect(moved(before, map(all))).toBe(4);
    for (const one of all.splice(1)) troupe.cutOff(one);
    await troupe.until(() => owned(first).length === 16, 2 * TTL_MS);
    for (const { index, fence } of owned(first)) {
      expect(fence >= (fences.get(index) ?? 0n)).toBe(true);
    }
  });

  it('abort their signals before they are reassigned', async () => {
    const troupe = new ElectionFixture();
    const first = await replica(troupe);
    await troupe.until(() => owned(first).length === 16, 2 * TTL_MS);
    const shards = owned(first);
    const gate = new Gate();
    const seen: string[] = [];
    const run = first.shards.run({
      site: 'Imports.run',
      sharding: GROUP,
      guard: shards,
      scheduled: undefined,
      body: async (given) => {
        expect(given).toHaveLength(16);
        await gate.opened;
        for (const shard of given) seen.push(shard.signal.aborted ? 'aborted' : 'active');
      },
    });
    const second = await replica(troupe);
    await troupe.clock.advance(600);
    const reported = shards.filter(({ signal }) => signal.aborted);
    expect([reported.length, owned(second).length]).toEqual([8, 0]);
    expect(reported[0]?.signal.reason).toBeInstanceOf(LockError);
    expect(() => reported[0]?.assertOwned()).toThrow(
      /is being reassigned to another instance; stop working on it/,
    );
    gate.open();
    await run;
    await troupe.until(() => owned(second).length === 8, TTL_MS);
    expect(seen.filter((word) => word === 'aborted')).toHaveLength(8);
    // work that ignores the signal delays the release by up to half the ttl
    troupe.cutOff(second);
    const lost = owned(second);
    await troupe.clock.advance(2_000);
    expect(lost.every(({ signal }) => signal.reason instanceof LockLostError)).toBe(true);
    expect(owned(second)).toEqual([]);
  });

  it('all reach a run that starts while the first assignment is in flight', async () => {
    const one = await replica(new ElectionFixture());
    for (let turn = 0; turn < 10_000 && owned(one).length === 0; turn++) await Promise.resolve();
    expect(owned(one)).toHaveLength(1);

    const body = (shards: readonly Shard[]): number => shards.length;
    const call = { site: 'Imports.run', sharding: GROUP, guard: {}, scheduled: undefined, body };
    expect(await one.shards.run(call)).toBe(16);
  });

  it('are worked on by one run of a method at a time', async () => {
    const troupe = new ElectionFixture();
    const one = await replica(troupe);
    const gate = new Gate();
    const guard = {};
    const run = (body: (shards: readonly Shard[]) => unknown): Promise<unknown> =>
      one.shards.run({ site: 'Imports.run', sharding: GROUP, guard, scheduled: undefined, body });
    // The first call waits for the first assignment.
    expect(await run((shards) => shards.length)).toBe(16);
    const first = run(() => gate.opened);
    await run(() => expect('the first one works on them').toBe(''));
    gate.open();
    await first;
    expect(await run((shards) => shards.length)).toBe(16);
    one.backend.plan = () => 'before';
    await troupe.until(() => owned(one).length === 0, 2 * TTL_MS);
    await run(() => expect('it has lost its shards').toBe(''));
    troupe.heal(one);
    expect(one.events.flatMap((event) => (event.type === 'skipped' ? [event.why] : []))).toEqual([
      'its previous run is still working on all of the shards',
      'this instance owns no shards',
    ]);
  });

  it('are reacquired after an outage, without a hot loop', async () => {
    const troupe = new ElectionFixture();
    const all = [await replica(troupe), await replica(troupe)];
    await troupe.until(() => String(counts(all)) === '8,8', 2 * TTL_MS);
    for (const { backend } of all) backend.plan = () => 'before';
    const before = all.map(({ backend }) => backend.calls.length);
    await troupe.clock.advance(60_000);
    expect(counts(all)).toEqual([0, 0]);
    all.forEach(({ backend }, index) =>
      expect(backend.calls.length - (before[index] ?? 0)).toBeLessThan(2_000),
    );
    for (const one of all) troupe.heal(one);
    await troupe.until(() => (map(all), counts(all).every((count) => count === 8)), 2 * TTL_MS);
  });

  it('reject conflicting declarations', async () => {
    const troupe = new ElectionFixture();
    const one = await replica(troupe);
    expect(() => one.shards.join({ ...GROUP, shards: 8 })).toThrow(
      'The shard group "imports" is declared with 16 shards and a ttl of 2000 ms in one place and 8 with 2000 ms in another; use the same values in both.',
    );
    expect(() => one.shards.owned('exports')).toThrow(
      /This process has not joined the shard group "exports"/,
    );
    expect(() => one.shards.join({ group: 'x', shards: 0 })).toThrow(/shards of "x" is 0/);
    expect(() => one.shards.join({ group: 'x', shards: 1, tll: 5 } as never)).toThrow(
      'There is no option "tll" of shards; expected one of: group, shards, ttl.',
    );
  });
});
