import { describe, expect, it } from '@jest/globals';
import { LockLostError, LockTimeoutError } from '../../lib/common/errors/errors.js';
import type { Lease } from '../../lib/core/lease/lease.interface.js';
import { FAULTS } from '../../lib/testing/faulty-backend.js';
import { changed, count, setUp } from '../support/apps/rig.js';

/** Throws anything, as JavaScript can. */
function raise(thrown: unknown): never {
  throw thrown as Error;
}

describe('using', () => {
  it("returns the body's value unchanged and releases the key", async () => {
    const { locks } = setUp();
    const value = { seat: 12 };
    expect(await locks.using('k', async () => value)).toBe(value);
    expect(await locks.using('k', () => value)).toBe(value);
    expect(await locks.using('k', { ttl: '1s' }, () => undefined)).toBeUndefined();
    expect(locks.gauges.held).toBe(0);
    expect(await locks.inspect('k')).toBeNull();
  });

  it('releases the key if the body throws between the local expiry and that of the server', async () => {
    const rig = setUp({ lockDelay: '5s' });
    const blocking = (): never => {
      rig.clock.skip(995);
      throw new Error('sold out');
    };
    await expect(rig.locks.using('k', { ttl: '1s' }, blocking)).rejects.toThrow('sold out');
    expect(await rig.replica().locks.using('k', { wait: 0 }, () => 'ran')).toBe('ran');
  });

  it.each([
    ['an error', new Error('sold out')],
    ['a lock error of its own', new LockTimeoutError('other', { key: 'other', waitedMs: 3 })],
    ['a text', 'no error at all'],
    ['undefined', undefined],
  ])("rethrows the body's error, the same object: %s", async (_, thrown) => {
    const rig = setUp();
    const rejecting = async (): Promise<never> => raise(thrown);
    expect(await rig.failure(0, rig.locks.using('k', rejecting))).toBe(thrown);
    expect(
      await rig.failure(
        0,
        rig.locks.using('k', () => raise(thrown)),
      ),
    ).toBe(thrown);
    expect(rig.locks.gauges.held).toBe(0);
  });

  it.each(FAULTS)('a release that fails (%s) masks neither the value nor the error', async (fault) => {
    const rig = setUp({ plan: (call) => (call.method === 'release' ? fault : undefined) });
    const value = {};
    const thrown = new Error('sold out');
    expect(
      await rig.within(
        1_250,
        rig.locks.using('a', () => value),
      ),
    ).toBe(value);
    const failing = rig.locks.using('b', () => {
      throw thrown;
    });
    expect(await rig.failure(1_250, failing)).toBe(thrown);
    const failed = rig.events.filter(({ type }) => type === 'release-failed');
    expect(failed).toMatchObject([{ key: 'a' }, { key: 'b' }]);
  });

  it.each(FAULTS)('a loss that is noticed late (%s) leaves the value as it is', async (fault) => {
    const rig = setUp({ plan: (call) => (call.method === 'renew' ? fault : undefined) });
    const value = {};
    const result = rig.locks.using('k', { ttl: 300 }, async (lease) => {
      await rig.clock.advance(400);
      expect(lease.signal.aborted).toBe(true);
      return value;
    });
    expect(await result).toBe(value);
  });

  it("with onLost: 'throw', a loss is an error, unless the body has one of its own", async () => {
    const rig = setUp();
    const evicted = async (): Promise<string> => {
      await rig.locks.forceRelease('k');
      await rig.clock.settle();
      return 'done';
    };
    const options = { onLost: 'throw' } as const;
    const lost = await rig.failure(5, rig.locks.using('k', options, evicted));
    expect(lost).toBeInstanceOf(LockLostError);
    expect(lost).toMatchObject({ key: 'k', reason: 'gone' });
    const thrown = new Error('own');
    const failing = rig.locks.using('k', options, async () => {
      await evicted();
      throw thrown;
    });
    expect(await rig.failure(5, failing)).toBe(thrown);
    expect(await rig.locks.using('k', options, () => 'held to the end')).toBe('held to the end');
  });

  it("with onLost: 'throw', a body that blocked the event loop past the ttl is an error", async () => {
    const rig = setUp();
    const blocked = rig.locks.using('k', { onLost: 'throw', ttl: 500 }, () => rig.clock.skip(600));
    expect(await rig.failure(0, blocked)).toMatchObject({ name: 'LockLostError', reason: 'silent' });
  });

  it("with onLost: 'throw', a loss discovered on release is an error", async () => {
    const rig = setUp({
      between: (inner) =>
        changed(inner, {
          release: async (...args: Parameters<typeof inner.release>) => {
            await inner.evict(args[0].claim.key);
            return inner.release(...args);
          },
        }),
    });
    const lost = await rig.failure(
      0,
      rig.locks.using(['a', 'b'], { onLost: 'throw' }, () => 'done'),
    );
    expect(lost).toBeInstanceOf(LockLostError);
    expect(lost).toMatchObject({ key: 'a', reason: 'gone' });
    expect(await rig.locks.using('k', () => 'done')).toBe('done');
    // A transfer with a handle is not a loss.
    const handOver = (lease: Lease): string => lease.handle();
    const options = { onLost: 'throw', renew: false } as const;
    const adopted = await rig.locks.adopt(await rig.locks.using('k', options, handOver));
    await adopted.release();
  });

  it('never runs the body without the lock', async () => {
    const rig = setUp();
    const held = await rig.locks.acquire('k');
    let runs = 0;
    const body = (): number => ++runs;
    expect(await rig.failure(300, rig.locks.using('k', { wait: 100 }, body))).toBeInstanceOf(
      LockTimeoutError,
    );
    await held.release();
    expect(runs).toBe(0);
  });

  it('does not run the body if the lease expired while another body blocked the event loop', async () => {
    const rig = setUp();
    let runs = 0;
    const blocking = rig.locks.using('a', { ttl: '1s' }, () => rig.clock.skip(1_500));
    const late = rig.failure(
      0,
      rig.locks.using('b', { ttl: '1s' }, () => ++runs),
    );
    await blocking;
    expect(await late).toMatchObject({
      name: 'LockUnavailableError',
      message:
        'The lock "b" was lost immediately after it was acquired: no renewal was confirmed within its ttl. The guarded code did not run; try again.',
    });
    expect(runs).toBe(0);
  });

  it('await using releases once; further releases return the same result', async () => {
    const rig = setUp();
    let leaked;
    {
      await using lease = await rig.locks.acquire('k');
      leaked = lease;
      expect(lease.held).toBe(true);
    }
    expect(leaked.held).toBe(false);
    expect(await leaked.release()).toBe(true);
    await leaked[Symbol.asyncDispose]();
    expect(await leaked.release()).toBe(true);
    expect(count(rig.backend, 'release')).toBe(1);
  });

  it('disposal never throws and reports failures as events', async () => {
    const rig = setUp({ plan: (call) => (call.method === 'release' ? 'before' : undefined) });
    const lease = await rig.locks.acquire('k');
    await rig.within(1_250, lease[Symbol.asyncDispose]());
    expect(rig.events.filter(({ type }) => type === 'release-failed')).toHaveLength(1);
    await expect(lease.release()).rejects.toThrow(
      'The release of "k" was not confirmed: Planned: the release call no.',
    );
  });

  it('a failed release reports its first error, not the timeout of its last attempt', async () => {
    let tries = 0;
    const rig = setUp({
      plan: ({ method }) => (method !== 'release' ? undefined : ++tries === 1 ? 'before' : 'hang'),
    });
    const lease = await rig.locks.acquire('k');
    const released = rig.within(1_250, lease.release());
    await expect(released).rejects.toThrow('was not confirmed: Planned: the release call no.');
  });

  it('wrap derives the key from the arguments and forwards them', async () => {
    const rig = setUp();
    const sell = rig.locks.wrap(
      async (seat: string, buyer: string) => `${buyer} has ${seat}, ${(await rig.locks.inspect(seat))?.mode}`,
      (seat) => seat,
      { wait: 0 },
    );
    expect(await sell('seat:1', 'Ada')).toBe('Ada has seat:1, exclusive');
    const fixed = rig.locks.wrap(() => rig.locks.gauges.held, ['a', 'b']);
    expect(await fixed()).toBe(2);
  });

  it('wrap rejects without running if its key function throws or returns an invalid key', async () => {
    const rig = setUp();
    let runs = 0;
    const broken = rig.locks.wrap(
      (_order: { id?: string }) => ++runs,
      (order) => order.id as string,
    );
    await expect(broken({})).rejects.toMatchObject({ name: 'LockKeyError' });
    await expect(broken(null as unknown as object)).rejects.toThrow(TypeError);
    expect(runs).toBe(0);
    expect(rig.backend.calls).toEqual([]);
  });
});
