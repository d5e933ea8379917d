import { expect, it } from '@jest/globals';
import picomatch from 'picomatch';
import { run } from '../../scripts/run.mjs';
import { textOf } from '../docs/pages.js';

const hashed = /hashFiles\((.*)\)/.exec(textOf('.github/workflows/ci.yml'))?.[1]?.match(/[^', ]+/g) ?? [];

it('the cache key covers every lockfile', async () => {
  const lockfiles = (await run('git', ['ls-files', '*package-lock.json'])).trim().split('\n');
  expect(lockfiles.filter((file) => !picomatch.isMatch(file, hashed))).toEqual([]);
});

it("the cache key does not search the servers' folders, which the runner cannot read after the tests", () => {
  expect(hashed.filter((pattern) => /^(\*|\.tmp)/.test(pattern))).toEqual([]);
});
