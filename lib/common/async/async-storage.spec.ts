import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it, jest } from '@jest/globals';
import { privateSlot, type AsyncSlot } from './async-storage.js';

type Copy = typeof import('./async-storage.js');

function loadCopy(): Promise<Copy> {
  jest.resetModules();
  return import('./async-storage.js');
}

describe('two loaded copies', () => {
  it.each([
    ['sharedStorage', 'a'],
    ['sharedSlot', 'a'],
    ['privateStorage', undefined],
    ['privateSlot', undefined],
  ] as const)("read from each other's %s: %s", async (create, expected) => {
    const [one, other] = [await loadCopy(), await loadCopy()].map((copy): AsyncSlot<string> =>
      copy[create]<string>('sample'),
    );
    expect(one?.run('a', () => other?.getStore())).toBe(expected);
  });
});

it('slots keep separate values across awaits, in one storage', async () => {
  const [one, other] = [privateSlot<string>('sample'), privateSlot<string | undefined>('other sample')];
  const run = jest.spyOn(AsyncLocalStorage.prototype, 'run');
  const readLater = async () => {
    await new Promise(setImmediate);
    return [one.getStore(), other.getStore()];
  };
  const reads = one.run('a', () => [
    other.run('b', readLater),
    other.run('b', () => one.run('c', readLater)),
    other.run('b', () => other.run(undefined, readLater)),
    readLater(),
  ]);
  const storages = new Set(run.mock.contexts);
  run.mockRestore();
  expect((await Promise.all([...reads, readLater()])).map(String)).toEqual(['a,b', 'c,b', 'a,', 'a,', ',']);
  expect(storages.size).toBe(1);
});
