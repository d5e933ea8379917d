import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, expect, it } from '@jest/globals';
import { privateStorage, sharedStorage } from './async-storage.js';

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
