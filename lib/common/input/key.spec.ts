import { describe, expect, it } from '@jest/globals';
import { LockConfigurationError, LockKeyError } from '../errors/errors.js';
import { canonicalKey, checkPrefix, KeyResolver } from './key.js';
import { HOSTILE_KEYS } from '../../../test/support/backends/hostile-keys.js';
import { setUp } from '../../../test/support/apps/rig.js';

describe('keys', () => {
  it('distinct keys stay distinct, whatever a server does with case, Unicode forms and length', () => {
    expect(new Set(HOSTILE_KEYS).size).toBe(HOSTILE_KEYS.length);
    const canonical = HOSTILE_KEYS.map((key) => canonicalKey('app', key));
    expect(new Set(canonical).size).toBe(HOSTILE_KEYS.length);
    // Shortened keys must differ in their hash, which no server normalizes.
    const shortened = canonical.filter((key) => key.includes('~')).map((key) => key.split('~')[1]);
    expect(new Set(shortened).size).toBe(shortened.length);
  });

  it('every canonical key is short and plain, and equal keys have equal ones', () => {
    for (const key of HOSTILE_KEYS) {
      expect(canonicalKey('app', key)).toMatch(/^app:[A-Za-z0-9_.:/@~-]{1,200}$/);
      expect(canonicalKey('app', key)).toBe(canonicalKey('app', `${key}x`.slice(0, -1)));
    }
  });

  it('no key can pretend to be the short form of another', () => {
    const long = 'x'.repeat(300);
    const short = canonicalKey('app', long).slice('app:'.length);
    expect(canonicalKey('app', short)).not.toBe(canonicalKey('app', long));
  });

  it('a plain key stays readable, an unusual one keeps its readable beginning', () => {
    expect(canonicalKey('app', 'seat:12/row@hall-3.a_b')).toBe('app:seat:12/row@hall-3.a_b');
    expect(canonicalKey('app', 'größe {1}')).toMatch(/^app:gr__e__1_~[0-9a-f]{64}$/);
  });

  it('hostile keys are locked without collisions', async () => {
    const { locks } = setUp();
    const leases = [];
    for (const key of HOSTILE_KEYS) leases.push(await locks.acquire(key, { wait: 0 }));
    expect(locks.gauges.held).toBe(HOSTILE_KEYS.length);
    for (const key of HOSTILE_KEYS) expect(await locks.tryAcquire(key)).toBeNull();
    expect(leases.map((lease) => lease.key)).toEqual(HOSTILE_KEYS);
    for (const lease of leases) expect(await lease.release()).toBe(true);
  });

  it('the prefix isolates, and no key of one prefix reaches into another', async () => {
    const one = setUp({ prefix: 'one' });
    const two = one.replica({ prefix: 'two' });
    const held = await one.locks.acquire('a');
    expect(await two.locks.tryAcquire('a')).not.toBeNull();
    expect(await two.locks.tryAcquire('one:a')).not.toBeNull();
    expect(canonicalKey('a', 'b:c')).not.toBe(canonicalKey('a/b', 'c'));
    expect(await held.release()).toBe(true);
  });

  it.each([
    ['a:b', `prefix is "a:b"; use`],
    ['a b', `prefix is "a b"; use`],
    ['{a}', `prefix is "{a}"; use`],
    ['~', `prefix is "~"; use`],
    ['x'.repeat(65), `prefix is "${'x'.repeat(65)}"; use`],
    [5, 'prefix is 5; use'],
    [null, 'prefix is null; use'],
  ])('rejects the prefix %p', (prefix, start) => {
    expect(() => checkPrefix(prefix)).toThrow(
      new LockConfigurationError(
        `${start} 1 to 64 letters, digits or any of _ . / @ - (no colon: it separates the prefix from the key).`,
      ),
    );
  });

  it.each([
    ['', "The lock key is empty; name the resource to lock, such as 'order:42'."],
    [undefined, 'A lock key must be a string or an array of strings, but is undefined.'],
    [null, 'A lock key must be a string or an array of strings, but is null.'],
    [42, 'A lock key must be a string or an array of strings, but is 42.'],
    [{ id: 1 }, 'A lock key must be a string or an array of strings, but is an object.'],
    [[], 'The list of keys is empty; pass at least one.'],
    [['a', ''], "The lock key is empty; name the resource to lock, such as 'order:42'."],
    [['a', undefined], 'A lock key must be a string, but is undefined.'],
    [['a', 42], 'A lock key must be a string, but is 42.'],
    [[['a']], 'A lock key must be a string, but is an array.'],
    // a hole, as in [, 'a']
    [Object.assign(['a', 'b'], { length: 3 }), 'A lock key must be a string, but is undefined.'],
  ])('rejects the key %p with a descriptive error', (keys, message) => {
    expect(() => new KeyResolver('app').resolve(keys)).toThrow(new LockKeyError(message));
  });

  it('rejects an invalid key before sending anything', async () => {
    const { locks, backend } = setUp();
    for (const call of [
      () => locks.acquire(''),
      () => locks.tryAcquire(['a', '']),
      () => locks.using('', () => 1),
      () => locks.inspect(''),
      () => locks.forceRelease(''),
      () => locks.acquire(undefined as unknown as string),
    ]) {
      await expect(call()).rejects.toThrow(LockKeyError);
    }
    expect(backend.calls).toEqual([]);
  });

  it('several keys are deduplicated and sorted in a global order', () => {
    const names = new KeyResolver('app');
    const one = names.resolve(['b', 'ä', 'a', 'b', 'B']);
    const two = names.resolve(['B', 'a', 'b', 'ä']);
    expect(one).toEqual(two);
    expect(one.map(({ name }) => name).sort()).toEqual(['B', 'a', 'b', 'ä']);
  });

  it('refuses a blank prefix, and names the valid characters', () => {
    expect(() => checkPrefix('')).toThrow(/^prefix is ""; use 1 to 64 letters/);
  });
});
