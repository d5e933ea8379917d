import { expect, it, jest } from '@jest/globals';
import { Lazy } from './lazy.js';

const failingOnce = () => jest.fn(async () => ({})).mockRejectedValueOnce(new Error('down'));

it('retries after a failure and then shares one resource', async () => {
  const lazy = new Lazy(failingOnce());
  await expect(lazy.get()).rejects.toThrow('down');
  const [first, second] = await Promise.all([lazy.get(), lazy.get()]);
  expect(first).toBe(second);
});

it('keeps a newer attempt when one from before a reset fails', async () => {
  const lazy = new Lazy(failingOnce());
  const stale = lazy.get();
  lazy.reset();
  const fresh = lazy.get();
  await expect(stale).rejects.toThrow('down');
  expect(lazy.current).toBe(fresh);
});
