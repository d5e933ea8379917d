import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, expect, it, jest } from '@jest/globals';
import { privateSlot, privateStorage, sharedSlot, sharedStorage } from './async-storage.js';

/** Jest gives each test file new globals. */
function startNextFile(): void {
  for (const key of Object.getOwnPropertySymbols(globalThis))
    if (key.description?.startsWith('nestjs-interlock.sample')) Reflect.deleteProperty(globalThis, key);
}
afterEach(startNextFile);

it.each([
  ['shared', sharedStorage],
  ['private', privateStorage],
])('the next test file reuses a %s storage', (_, create) => {
  const first = create('sample');
  startNextFile();
  expect(create('sample')).toBe(first);
});

it('two loaded copies have different private storages', () => {
  expect(privateStorage('sample')).not.toBe(privateStorage('sample'));
});

it('a storage is shared with an older release, whichever loads first', () => {
  const key = Symbol.for('nestjs-interlock.sample');
  expect(sharedStorage('sample')).toBe(Reflect.get(globalThis, key));
  startNextFile();
  const older = new AsyncLocalStorage();
  Reflect.set(globalThis, key, older);
  expect(sharedStorage('sample')).toBe(older);
});

it('slots keep separate values across awaits, in one storage', async () => {
  const [one, other] = [privateSlot<string>('sample'), privateSlot<string | undefined>('sample')];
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

it('a slot is shared with an older release, whichever loads first', () => {
  const key = Symbol.for('nestjs-interlock.sample');
  expect(sharedSlot('sample')).toBe(Reflect.get(globalThis, key));
  startNextFile();
  const older = new AsyncLocalStorage();
  Reflect.set(globalThis, key, older);
  expect(sharedSlot('sample')).toBe(older);
});
