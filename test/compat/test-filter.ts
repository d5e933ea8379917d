/** Removes from a released spec the tests that are listed as changed, and those that have not been edited. */
import { relative } from 'node:path';
import { expect } from '@jest/globals';
import { addEventHandler, type getState } from 'jest-circus';
import picomatch from 'picomatch';
import type { Change } from './releases/index.mjs';

type Block = ReturnType<typeof getState>['rootDescribeBlock'];
type Entry = Block['children'][number];

declare const RELEASED_TESTS: {
  readonly folder: string;
  readonly selection: Readonly<Record<string, 'all' | 'edited'>>;
  readonly changes: readonly Change[];
};

declare global {
  function declareEdited(addTests: () => void): void;
}

const edited = new Set<Entry | undefined>();
/** The number of `declareEdited` calls in progress. */
let depth = 0;

const testsOf = (entry: Entry): Entry[] =>
  entry.type === 'test' ? [entry] : entry.children.flatMap(testsOf);
const nameOf = ({ parent, name }: Entry): string => (parent ? `${nameOf(parent)} ${name}` : '');

function declareEdited(addTests: () => void): void {
  depth++;
  addTests();
  depth--;
}

function keepOnly(block: Block, tests: readonly Entry[]): void {
  block.children = block.children.filter((child) => testsOf(child).some((test) => tests.includes(test)));
  for (const child of block.children) if (child.type !== 'test') keepOnly(child, tests);
}

Object.assign(globalThis, { declareEdited });

addEventHandler((event, { rootDescribeBlock, currentDescribeBlock }) => {
  if (event.name === 'add_test' && depth > 0) edited.add(currentDescribeBlock.children.at(-1));
  if (event.name !== 'run_start') return;
  const { folder, selection, changes } = RELEASED_TESTS;
  const spec = relative(folder, expect.getState().testPath ?? '');
  const listed = changes.flatMap(({ file, titles = [] }) => (picomatch(`test/${file}`)(spec) ? titles : []));
  const tests = testsOf(rootDescribeBlock).filter(
    (test) => !listed.some((title) => nameOf(test).includes(title)),
  );
  const selected = selection[spec] === 'edited' ? tests.filter((test) => edited.has(test)) : tests;
  // Jest fails a file without tests
  keepOnly(rootDescribeBlock, selected.length > 0 ? selected : tests.slice(0, 1));
});
