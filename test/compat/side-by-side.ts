import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { fallenFences, overlapsOf } from '../faults/judges/belief.js';
import { until } from '../support/until.js';
import { Replica, type Release } from './replica-process.js';
import type { BackendKind, JobLine } from './replica.js';

/** A lock server for replicas with both releases. */
export interface SharedServer {
  readonly kind: BackendKind;
  /** Half of the hand-offs from one release to the other are quicker. */
  readonly handOffMs: number;
  start(): Promise<{ readonly url: string; stop(): Promise<void> }>;
}

const TTL_MS = 2_000;
/** How late the next holder may be after a death: the server is asked, and the machine is busy. */
const LATE_MS = 4_000;
const HAND_OFFS = 9;
const TICKS = 3;
/** More than a database counts each time that somebody comes. */
const MANY = 50;

const orders: readonly (readonly [Release, Release])[] = [
  ['released', 'today'],
  ['today', 'released'],
];

/** Both releases on one server: what one does, the other understands. */
export function describeSideBySide(name: string, { kind, handOffMs, start }: SharedServer): void {
  let server: Awaited<ReturnType<SharedServer['start']>>;
  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server.stop());

  it(`on ${name}, a key goes round between two of today's and the released one, with nobody inside together`, async () => {
    const ring: Replica[] = [];
    try {
      for (const release of ['today', 'released', 'today'] as const)
        ring.push(await Replica.start(release, kind, server.url, 'ring'));
      const beliefs = (
        await Promise.all(ring.map((each, nth) => each.do('compete', 'room', `${nth}`, 4, 15)))
      ).flat();
      expect(beliefs).toHaveLength(180);
      expect(overlapsOf(beliefs)).toEqual([]);
      expect(fallenFences(beliefs)).toEqual([]);
    } finally {
      await Promise.all(ring.map((replica) => replica.kill()));
    }
  });

  describe.each(orders)(`on ${name}, where %s was first and %s joins,`, (first, second) => {
    const group = `${first}_first`;
    let one: Replica;
    let other: Replica;
    /** What one of them does and the other one answers to, both ways. */
    const ways = (): [Replica, Replica][] => [
      [one, other],
      [other, one],
    ];

    beforeAll(async () => {
      one = await Replica.start(first, kind, server.url, group);
      const { id } = await one.do('hold', 'before');
      other = await Replica.start(second, kind, server.url, group);
      expect(await other.do('inspect', 'before')).toMatchObject({ holders: [{ take: 1 }] });
      await one.do('release', id);
    });
    afterAll(() => Promise.all([one, other].map((replica) => replica.kill())));

    it('nobody is inside together, and fences rise', async () => {
      const all = await Promise.all(
        [one, other].map((each) => each.do('compete', 'room', each.release, 4, 15)),
      );
      const beliefs = all.flat();
      expect(beliefs).toHaveLength(120);
      expect(overlapsOf(beliefs)).toEqual([]);
      expect(fallenFences(beliefs)).toEqual([]);
    });

    it('a release wakes who waits with the other', async () => {
      for (const [holder, waiter] of ways()) {
        const tookMs: number[] = [];
        for (let time = 0; time < HAND_OFFS; time++) {
          const held = await holder.do('hold', 'baton');
          const next = waiter.do('hold', 'baton', { wait: '30s' });
          await until(async () => (await holder.do('inspect', 'baton'))?.waiting === 1, 'somebody waits');
          const { atMs } = await holder.do('release', held.id);
          const taken = await next;
          tookMs.push(taken.atMs - atMs);
          expect(taken.fence).toBeGreaterThan(held.fence);
          await waiter.do('release', taken.id);
        }
        tookMs.sort((a, b) => a - b);
        expect(tookMs[Math.floor(HAND_OFFS / 2)]).toBeLessThan(handOffMs);
      }
    });

    it('a lease goes on with the other by its handle', async () => {
      for (const [giver, taker] of ways()) {
        const given = await giver.do('hold', 'parcel', { renew: false });
        const taken = await taker.do('adopt', await giver.do('handle', given.id));
        expect(taken.fence).toBe(given.fence);
        expect(await taker.do('release', taken.id)).toMatchObject({ wasHeld: true });
        expect(await giver.do('inspect', 'parcel')).toBeNull();
      }
    });

    it('each sees and frees what the other holds', async () => {
      for (const [holder, looker] of ways()) {
        const { id, fence } = await holder.do('hold', 'shown:a', { permits: 5, take: 2, ttl: TTL_MS });
        await holder.do('hold', 'shown:b', { mode: 'shared' });
        const [own, seen] = await Promise.all([holder, looker].map((each) => each.do('inspect', 'shown:a')));
        expect(seen).toMatchObject({ mode: 'permits', of: 5, waiting: 0, holders: [{ take: 2, fence }] });
        expect(seen?.holders[0]?.owner).toBe(own?.holders[0]?.owner);
        expect(await looker.do('list', 'shown:')).toEqual(['shown:a', 'shown:b']);
        for (const key of ['shown:a', 'shown:b']) expect(await looker.do('forceRelease', key)).toBe(true);
        await holder.do('loss', id);
        expect(await holder.do('list', 'shown:')).toEqual([]);
      }
    });

    it('both count the permits that are out, also when these are many', async () => {
      const terms = { permits: MANY, ttl: 60_000 };
      for (const [near, far] of ways()) {
        const held = [];
        for (let n = 0; n < MANY; n++) {
          const who = n % 3 === 0 ? far : near;
          held.push({ who, id: (await who.do('hold', 'many', terms)).id });
        }
        for (const { who, id } of [held[0], held[1], held[2], held.at(-1)].filter(
          (one) => one !== undefined,
        )) {
          for (const one of [near, far])
            await expect(one.do('hold', 'many', { ...terms, wait: 0 })).rejects.toThrow('LockTimeoutError');
          const next = far.do('hold', 'many', { ...terms, wait: '60s' });
          await until(async () => (await near.do('inspect', 'many'))?.waiting === 1, 'somebody waits');
          await who.do('release', id);
          await next;
        }
        expect(await near.do('forceRelease', 'many')).toBe(true);
        await until(async () => (await far.do('inspect', 'many')) === null, 'all are gone');
      }
    });

    it('no tick is run by both', async () => {
      const ticks = (did: JobLine['did']): string[] =>
        [one, other].flatMap(({ jobs }) => jobs.filter((line) => line.did === did).map(({ key }) => key));
      const isRunTwice = (): boolean => new Set(ticks('ran')).size < ticks('ran').length;
      const left = (): string[] => ticks('ran').filter((key) => ticks('skipped').includes(key));
      await until(() => isRunTwice() || left().length >= TICKS, 'one runs what the other one leaves');
      expect(isRunTwice()).toBe(false);
    });

    it('each shard has one owner', async () => {
      const owned = () => Promise.all([one, other].map((each) => each.do('shards')));
      await until(async () => (await owned()).every(({ length }) => length === 2), 'they share the shards');
      expect((await owned()).flat().sort((a, b) => a - b)).toEqual([0, 1, 2, 3]);
    });

    it('one of them leads, and the other one follows when it resigns', async () => {
      const terms = () => Promise.all([one, other].map((each) => each.do('term')));
      const leading = async () => (await terms()).filter((term) => term !== undefined);
      await until(async () => (await leading()).length === 1, 'one leads');
      const [term = 0n] = await leading();
      for (const each of [one, other]) expect(await each.do('whoLeads')).toBe(term);
      const leader = (await one.do('term')) === term ? one : other;
      const follower = leader === one ? other : one;
      await leader.do('resign');
      await until(async () => (await follower.do('term')) !== undefined, 'the other one leads');
      expect(await follower.do('term')).toBeGreaterThan(term);
      expect(await leader.do('term')).toBeUndefined();
    });

    it('who joined follows the first one when that dies, at the end of its ttl', async () => {
      // at a second try it is dead already
      if (!one.alive) one = await Replica.start(first, kind, server.url, group);
      const held = await one.do('hold', 'grave', { ttl: TTL_MS, renew: false });
      const waiting = other.do('hold', 'grave', { wait: '60s' });
      await until(async () => (await one.do('inspect', 'grave'))?.waiting === 1, 'somebody waits');
      await one.kill();
      const taken = await waiting;
      expect(taken.fence).toBeGreaterThan(held.fence);
      expect(taken.atMs - held.atMs).toBeGreaterThan(TTL_MS * 0.9);
      expect(taken.atMs - held.atMs).toBeLessThan(TTL_MS + LATE_MS);
      await until(async () => (await other.do('term')) !== undefined, 'it leads');
      await until(async () => (await other.do('shards')).length === 4, 'it has all shards');
    });
  });
}
