import { describe, expect, it } from '@jest/globals';
import { memory } from '../../lib/backends/memory/index.js';
import { LockConfigurationError } from '../../lib/common/errors/errors.js';
import { Locks } from '../../lib/core/locks.js';
import type { GuardOptions, LockOptions } from '../../lib/core/input/options.js';
import type { LockSettings } from '../../lib/core/input/settings.js';
import { faulty } from '../../lib/testing/faulty-backend.js';
import { changed, setUp } from '../support/apps/rig.js';

const THERE_ARE =
  'expected one of: ttl, wait, signal, mode, permits, take, renew, minHold, reentrant, localHandoff, pattern, onLost, holdUntil.';

const WRONG_OPTIONS: [unknown, string][] = [
  [{ ttl: -1 }, 'ttl is -1; it must be between 20 ms and 86400000 ms.'],
  [{ ttl: 0 }, 'ttl is 0; it must be between 20 ms and 86400000 ms.'],
  [
    { ttl: 19 },
    "ttl is 19; it must be between 20 ms and 86400000 ms. Numbers are milliseconds; for seconds write '19s'.",
  ],
  [{ ttl: '25h' }, 'ttl is "25h"; it must be between 20 ms and 86400000 ms.'],
  [{ ttl: NaN }, `ttl is NaN; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
  [{ ttl: Infinity }, 'ttl is Infinity; use a finite duration, without a fraction of a millisecond.'],
  [{ ttl: 100.5 }, 'ttl is 100.5; use a finite duration, without a fraction of a millisecond.'],
  [{ ttl: null }, `ttl is null; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
  [{ wait: -1 }, 'wait is -1; it must be between 0 ms and 2592000000 ms, or Infinity.'],
  [{ wait: NaN }, `wait is NaN; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`],
  [{ wait: 0.5 }, 'wait is 0.5; use a finite duration, without a fraction of a millisecond.'],
  [{ wait: -Infinity }, 'wait is -Infinity; use a finite duration, without a fraction of a millisecond.'],
  [{ wait: '31 days' }, 'wait is "31 days"; it must be between 0 ms and 2592000000 ms, or Infinity.'],
  [{ signal: {} }, 'signal is an object; expected an AbortSignal.'],
  [{ signal: new AbortController() }, 'signal is an object; expected an AbortSignal.'],
  [{ signal: null }, 'signal is null; expected an AbortSignal.'],
  [{ mode: 'exclusiv' }, `mode is "exclusiv"; expected 'exclusive' or 'shared'.`],
  [{ mode: 'permits' }, `mode is "permits"; expected 'exclusive' or 'shared'.`],
  [{ mode: null }, `mode is null; expected 'exclusive' or 'shared'.`],
  [{ permits: 0 }, 'permits is 0; expected an integer from 1 to 1000000.'],
  [{ permits: -3 }, 'permits is -3; expected an integer from 1 to 1000000.'],
  [{ permits: 2.5 }, 'permits is 2.5; expected an integer from 1 to 1000000.'],
  [{ permits: '3x' }, 'permits is "3x"; expected an integer from 1 to 1000000.'],
  [{ permits: 1_000_001 }, 'permits is 1000001; expected an integer from 1 to 1000000.'],
  [{ permits: 3, take: 4 }, 'take is 4; expected an integer from 1 to 3.'],
  [{ permits: 3, take: 0 }, 'take is 0; expected an integer from 1 to 3.'],
  [{ take: 1 }, 'take is 1, but permits is not set; set permits to the size of the semaphore.'],
  [
    { permits: 3, mode: 'shared' },
    `mode ('shared') and permits (3) are mutually exclusive; set only one of them.`,
  ],
  [{ renew: 'yes' }, 'renew is "yes"; expected true or false.'],
  [{ renew: 0 }, 'renew is 0; expected true or false.'],
  [{ reentrant: null }, "reentrant is null; expected true, false or 'serial'."],
  [{ minHold: -1 }, 'minHold is -1; it must be between 0 ms and 86400000 ms.'],
  [{ minHold: Infinity }, 'minHold is Infinity; use a finite duration, without a fraction of a millisecond.'],
  [
    { minHold: '2s', ttl: '1s' },
    'minHold (2000 ms) is longer than ttl (1000 ms), so it would not hold if this process died; set ttl to at least minHold.',
  ],
  [{ onLost: 'ignore' }, `onLost is "ignore"; expected 'report' or 'throw'.`],
  [{ tll: 5 }, `There is no option "tll"; ${THERE_ARE}`],
  [{ timeout: 5 }, `There is no option "timeout"; ${THERE_ARE}`],
  [{ ttlMs: undefined }, `There is no option "ttlMs"; ${THERE_ARE}`],
  [JSON.parse('{ "__proto__": {} }'), `There is no option "__proto__"; ${THERE_ARE}`],
  [5, `The options are 5; expected an object such as { ttl: '30s' }.`],
  ['5s', `The options are "5s"; expected an object such as { ttl: '30s' }.`],
  [[], `The options are an array; expected an object such as { ttl: '30s' }.`],
  [null, `The options are null; expected an object such as { ttl: '30s' }.`],
];

const SETTINGS_ARE =
  'expected one of: prefix, identity, ttl, wait, localHandoff, callTimeout, startTimeout, shutdownTimeout, clock, reentrant, strict, failoverTime, startWithoutServer.';

const WRONG_SETTINGS: [unknown, string][] = [
  [
    { ttl: 5 },
    "ttl is 5; it must be between 20 ms and 86400000 ms. Numbers are milliseconds; for seconds write '5s'.",
  ],
  [
    { wait: 'long' },
    `wait is "long"; use a number of milliseconds, or a string such as '30s' or '5 minutes'.`,
  ],
  [
    { callTimeout: 9 },
    "callTimeout is 9; it must be between 10 ms and 60000 ms. Numbers are milliseconds; for seconds write '9s'.",
  ],
  [{ callTimeout: '2m' }, 'callTimeout is "2m"; it must be between 10 ms and 60000 ms.'],
  [
    { callTimeout: Infinity },
    'callTimeout is Infinity; use a finite duration, without a fraction of a millisecond.',
  ],
  [{ startTimeout: -1 }, 'startTimeout is -1; it must be between 0 ms and 600000 ms.'],
  [{ shutdownTimeout: '11m' }, 'shutdownTimeout is "11m"; it must be between 0 ms and 600000 ms.'],
  [
    { identity: 'a b' },
    'identity is "a b"; expected 1 to 64 letters, digits or any of _ . : @ - to name this instance.',
  ],
  [
    { identity: '?' },
    'identity is "?"; expected 1 to 64 letters, digits or any of _ . : @ - to name this instance.',
  ],
  [
    { identity: 'a~b' },
    'identity is "a~b"; expected 1 to 64 letters, digits or any of _ . : @ - to name this instance.',
  ],
  [
    { prefix: 'a:b' },
    'prefix is "a:b"; use 1 to 64 letters, digits or any of _ . / @ - (no colon: it separates the prefix from the key).',
  ],
  [{ Ttl: 5_000 }, `There is no setting "Ttl"; ${SETTINGS_ARE}`],
  [{ namespace: 'x' }, `There is no setting "namespace"; ${SETTINGS_ARE}`],
  [5, `The settings are 5; expected an object such as { ttl: '30s' }.`],
  [null, `The settings are null; expected an object such as { ttl: '30s' }.`],
];

describe('the options of a call', () => {
  it.each(WRONG_OPTIONS)(
    'rejects %j with a descriptive error and sends nothing',
    async (options, message) => {
      const { locks, backend } = setUp();
      const wrong = options as GuardOptions;
      const error = new LockConfigurationError(message);
      await expect(locks.acquire('k', wrong)).rejects.toThrow(error);
      await expect(locks.using('k', wrong, () => expect('the body').toBe('not run'))).rejects.toThrow(error);
      expect(() => locks.wrap(() => 1, 'k', wrong)).toThrow(error);
      expect(backend.calls).toEqual([]);
    },
  );

  it('tryAcquire rejects the wait option', async () => {
    const { locks, backend } = setUp();
    await expect(locks.tryAcquire('k', { wait: 5 } as LockOptions)).rejects.toThrow(
      new LockConfigurationError('tryAcquire never waits, so it has no option wait; use acquire.'),
    );
    await expect(locks.tryAcquire('k', { ttl: -1 })).rejects.toThrow(
      new LockConfigurationError('ttl is -1; it must be between 20 ms and 86400000 ms.'),
    );
    expect(backend.calls).toEqual([]);
  });

  it('rejects a body that is not a function before locking', async () => {
    const { locks, backend } = setUp();
    await expect(locks.using('k', {}, undefined as unknown as () => void)).rejects.toThrow(
      new LockConfigurationError('using has nothing to run; pass a function as its last argument.'),
    );
    expect(() => locks.wrap(undefined as unknown as () => void, 'k')).toThrow(
      new LockConfigurationError('wrap has no function to wrap.'),
    );
    expect(backend.calls).toEqual([]);
  });

  it('rejects an unsupported mode and lists the supported ones', async () => {
    const { locks, backend } = setUp({
      between: (inner) =>
        changed(inner, {
          traits: { ...inner.traits, name: 'frugal', modes: ['exclusive'] },
        }),
    });
    await expect(locks.acquire('k', { mode: 'shared' })).rejects.toThrow(
      new LockConfigurationError(
        'The backend "frugal" has no shared locks, only exclusive; use one of these, or another backend.',
      ),
    );
    await expect(locks.tryAcquire('k', { permits: 3 })).rejects.toThrow(LockConfigurationError);
    expect(backend.calls).toEqual([]);
  });

  it('accepts the minimum and maximum of every option', async () => {
    const { locks } = setUp();
    for (const options of [
      { ttl: 20 },
      { ttl: '24h' },
      { wait: 0 },
      { wait: '30d' },
      { wait: Infinity },
      { permits: 1_000_000, take: 1_000_000 },
      { ttl: '1s', minHold: 0 },
      { ttl: undefined, wait: undefined, signal: undefined, mode: undefined },
    ] as LockOptions[]) {
      const lease = await locks.acquire('k', options);
      expect(await lease.release()).toBe(true);
    }
  });

  it("the service's defaults apply unless the call overrides them", async () => {
    const rig = setUp({ ttl: '2s', wait: 70 });
    const { locks } = rig;
    const lease = await locks.acquire('k', { renew: false });
    expect(lease.expiresInMs).toBeGreaterThan(1_900);
    expect(lease.expiresInMs).toBeLessThan(2_000);
    const startMs = rig.clock.now();
    const refused = rig.watch(locks.acquire('k'));
    await rig.clock.advance(300);
    expect(refused.atMs - startMs).toBe(70);
  });
});

describe('the settings of a service', () => {
  it.each(WRONG_SETTINGS)('rejects %j with a descriptive error', (settings, message) => {
    expect(() => new Locks(memory(), settings as LockSettings)).toThrow(new LockConfigurationError(message));
  });

  it('the identity is part of every owner ID', async () => {
    const { locks } = setUp({ identity: 'shop-3:web@eu' });
    const lease = await locks.acquire('k');
    const snapshot = await locks.inspect('k');
    expect(snapshot?.holders[0]?.owner).toMatch(/^shop-3:web@eu~[0-9a-f]{24}-1$/);
    await lease.release();
  });

  it('the identity defaults to the sanitized host name and process ID', async () => {
    const backend = faulty(memory());
    const locks = new Locks(backend);
    await (await locks.acquire('k')).release();
    await locks.stop();
    expect(backend.calls.find(({ method }) => method === 'claim')?.owner).toMatch(
      new RegExp(`^[A-Za-z0-9_.:@-]{1,64}~[0-9a-f]{24}-1$`),
    );
  });
});
