import { describe, expect, it, jest } from '@jest/globals';
import { OptionsCache } from './options-cache.js';

function setUp() {
  const resolve = jest.fn((given: Record<string, unknown>) => {
    if ('typo' in given) throw new Error('unknown option');
    return { ttl: given['ttl'], wait: given['wait'] };
  });
  return { resolve, cache: new OptionsCache(resolve) };
}

describe('OptionsCache', () => {
  it('resolves each of several objects once', () => {
    const { cache, resolve } = setUp();
    const [one, two] = [{ ttl: 1 }, { ttl: 2 }];
    expect([one, two, one, two].map((given) => cache.of(given).ttl)).toEqual([1, 2, 1, 2]);
    expect(resolve).toHaveBeenCalledTimes(2);
  });

  it('resolves a repeated literal once', () => {
    const { cache } = setUp();
    expect(cache.of({ ttl: 1 })).toBe(cache.of({ ttl: 1 }));
    expect(cache.of({ wait: 1 })).toEqual({ wait: 1 });
  });

  it('notices a changed, added or deleted option', () => {
    const { cache } = setUp();
    const given: Record<string, unknown> = { ttl: 1 };
    cache.of(given);
    given['ttl'] = 2;
    expect(cache.of(given)).toEqual({ ttl: 2 });
    Object.defineProperty(given, 'wait', { value: 3 });
    expect(cache.of(given)).toEqual({ ttl: 2, wait: 3 });
    delete given['ttl'];
    expect(cache.of(given)).toEqual({ wait: 3 });
  });

  it('refuses invalid options every time', () => {
    const { cache } = setUp();
    const given = { typo: undefined };
    cache.of({ ttl: undefined });
    expect(() => cache.of(given)).toThrow('unknown option');
    expect(() => cache.of(given)).toThrow('unknown option');
  });

  it("never gives a caller the result of another caller's getter", () => {
    const { cache } = setUp();
    let reads = 0;
    cache.of({
      get ttl() {
        return ++reads;
      },
    });
    expect(cache.of({ ttl: 2 })).toEqual({ ttl: 2 });
  });

  it('reads inherited options', () => {
    const { cache } = setUp();
    cache.of({});
    expect(cache.of(Object.create({ ttl: 1 }) as Record<string, unknown>)).toEqual({ ttl: 1 });
  });

  it.each([new AbortController().signal, () => undefined])('does not keep options with %p', (value) => {
    const { cache } = setUp();
    expect(cache.of({ value })).not.toBe(cache.of({ value }));
  });
});
