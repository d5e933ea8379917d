import { expect, test } from '@jest/globals';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { changesOf } from '../../bench/regression/changes.js';
import { commitOf, makeTree } from '../../bench/regression/trees.js';
import { spreadColumns, ratioColumn } from '../../bench/scenarios/columns.js';
import { root, run } from '../../scripts/run.mjs';

const RELEASED = '6381548';

function changes(before: number[], now: number[]) {
  const turns = (values: number[]) => values.map((value) => ({ values: [value], calls: 0, acquisitions: 0 }));
  const columns = [...spreadColumns('ms', 1), ratioColumn('bare')];
  return changesOf(columns, 'interlock', { before: turns(before), now: turns(now) });
}

test('computes changes per sample, omitting figures that a single sample lacks', () => {
  expect(changes([1, 10, 100], [2, 5, 200])).toMatchObject([{ before: 10, now: 5, times: 2 }]);
});

test('a figure that was 0 and is 0 has not changed', () => {
  expect(changes([0], [0])).toMatchObject([{ times: 1 }]);
});

test.each([
  [5, NaN, NaN],
  [6, 1, 6],
  [10, 2, 9],
  [100, 40, 61],
  [2_000, 956, 1_045],
])('the median of %d ratios lies between ranks %d and %d', (length, from, to) => {
  const ranks = Array.from({ length }, (_, nth) => length - nth);
  const ones = ranks.map(() => 1);
  expect(changes(ones, ranks)).toMatchObject([{ range: [from, to] }]);
});

test("combines a commit's library with the current benchmarks", async () => {
  await mkdir(join(root, '.tmp'), { recursive: true });
  const tree = await mkdtemp(join(root, '.tmp', 'tree-'));
  const read = (...path: string[]) => readFile(join(...path), 'utf8');
  try {
    await makeTree(tree, await commitOf(RELEASED));
    expect(await read(tree, 'lib/index.ts')).toBe(await run('git', ['show', `${RELEASED}:lib/index.ts`]));
    await expect(read(tree, 'lib/queues/index.ts')).rejects.toThrow('ENOENT');
    expect(await read(tree, 'bench/main.ts')).toBe(await read(root, 'bench/main.ts'));
  } finally {
    await rm(tree, { recursive: true });
  }
});

test('rejects a name that is not a commit', async () => {
  await expect(commitOf('no-such')).rejects.toThrow('"no-such" is no commit here');
});

test('alternates a commit and the working tree on real servers, without other libraries', async () => {
  const options = ['HEAD', '--quick', '--only', 'callers', '--sets', '1', '--rounds', '2'];
  const output = await run('npm', ['run', '--silent', 'bench:against', '--', ...options]);

  expect(output).toMatch(/interlock: locks\/s( +\d+){2} +\d+\.\d\d +– +– +2$/m);
  expect(output).not.toContain('bare');
});
