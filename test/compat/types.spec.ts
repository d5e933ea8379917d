import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, run } from '../../scripts/run.mjs';
import { LostNames } from './lost-names.js';
import { RELEASES } from './releases/index.mjs';

/** The declarations of each entry point of a package. */
function declarationsOf(folder: string): ReadonlyMap<string, string> {
  const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { readonly import: { readonly types: string } }>;
  };
  return new Map(
    Object.entries(exports).flatMap(([entry, target]) =>
      typeof target === 'string' ? [] : [[entry, join(folder, target.import.types)]],
    ),
  );
}

it('programs that were written for the released types are accepted', async () => {
  await run('tsc', ['-p', 'test/compat/tsconfig.programs.json']);
});

it.each(RELEASES)('no name, option or argument of $commit is gone', ({ commit }) => {
  const then = declarationsOf(join(root, '.tmp/compat', commit, 'package'));
  expect(new LostNames(then, declarationsOf(root)).list()).toEqual([]);
});
