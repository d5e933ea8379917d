import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Patch } from './patch.js';

type Run = () => number;

const warnings: unknown[] = [];
beforeEach(() => {
  warnings.length = 0;
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void warnings.push(line));
});
afterEach(() => void jest.restoreAllMocks());

const counted =
  (original: Run): Run =>
  () =>
    original() + 1;
const patchOf = (Type = Patch): Patch<'run' | 'stop'> =>
  new Type('Shop', ['run', 'stop'], 'nothing is counted.');

test('each copy of the package wraps a method once, however often they take turns', async () => {
  const patches = [patchOf()];
  await jest.isolateModulesAsync(async () => void patches.push(patchOf((await import('./patch.js')).Patch)));
  const library = { run: () => 0 };
  for (const patch of [...patches, ...patches, ...patches]) patch.wrap(library, 'run', counted);
  expect([library.run(), warnings]).toEqual([2, []]);
});

test('a method that other instrumentation has restored is wrapped again', () => {
  const [patch, run] = [patchOf(), () => 0];
  const library: { run: Run } = { run };
  patch.wrap(library, 'run', counted);
  library.run = run;
  patch.wrap(library, 'run', counted);
  expect(library.run()).toBe(1);
});

test('a library that refuses gets one warning, with the consequence', () => {
  const patch = patchOf();
  const library = Object.freeze({ run: () => 0, stop: () => 0 });
  expect([patch.wrap(library, 'run', counted), patch.wrap(library, 'stop', counted)]).toEqual([false, false]);
  expect(warnings).toEqual([
    'LockModule cannot wrap run of Shop, because it is read-only, so nothing is counted.',
  ]);
});

test('a missing method warns only if it is required', () => {
  const patch = patchOf();
  patch.wrap({}, 'run', counted);
  patch.wrapRequired({ run: jest.fn() }, 'run', counted);
  expect(warnings).toEqual([]);
  patch.wrapRequired({}, 'run', counted);
  expect(warnings).toEqual([expect.stringContaining('because this version does not have it')]);
});
