import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, it } from '@jest/globals';
import config from '../../jest.config.js';
import { jest } from '../../scripts/test/jest/run-jest.mjs';
import { editedRanges, markTests, selectSpecs } from './edited-tests.mjs';
import { RELEASES } from './releases/index.mjs';

const SPEC = `import { rig } from '../rig.js';
const CHILD = 'test/e2e/child';
const TTL_MS = 100;
const ROWS = [['free', true]];
function check(lease) { rig.start({ ttl: 1 }); expect(lease.held).toBe(true); const isLate = lease.late; if (isLate) violations.push('late'); }
describe('a lock [seam]', () => {
  it('[9, 12] expires', () => { rig.advance(5); expect(!rig.held).toBe(1); });
  it.each([7, 8])('is granted', (n) => check(n));
});`;

/** Also moves the file. */
const rangesAfter = (before: string, now: string) => {
  expect(SPEC).toContain(before);
  const current = new Map([['test/locks/b.slow.spec.ts', SPEC.replace(before, now)]]);
  return editedRanges(new Map([['test/a.spec.ts', SPEC]]), current).get('test/a.spec.ts') ?? [];
};

it.each([
  ['an import', '../rig.js', '../../support/rig.js'],
  ['a path', 'test/e2e/child', 'test/locks/child'],
  ['a title', '[9, 12] expires', 'expires'],
  ['formatting', 'advance(5);', 'advance(\n5,\n); // later\n'],
  ['an added test', '  it.each', "it('is new', () => expect(1).toBe(1)); it.each"],
  ['an added row', '[7, 8]', '[7, 8, 9]'],
  ['an extended helper', '{ ttl: 1 }', '{ ttl: lease.ttl ?? 1 }'],
])('%s is no edit', (_, before, now) => {
  expect(rangesAfter(before, now)).toEqual([]);
});

it.each([
  ['an assertion', 'toBe(1)', 'toBe(2)', 'it('],
  ['an operator', '!rig', '+rig', 'it('],
  ['a step', 'advance(5)', 'advance(6)', 'it('],
  ['a deleted row', '[7, 8]', '[7]', 'it.each'],
  ['a deleted test', 'it.each', '// it.each', 'it.each'],
])('%s marks its test', (_, before, now, call) => {
  const [, ...marked] = markTests(SPEC, rangesAfter(before, now)).split('declareEdited(() => ');
  expect(marked.map((code) => code.slice(0, call.length))).toEqual([call]);
});

it.each([
  ['a constant', '100', '200'],
  ['a row of a shared table', "'free', true", "'free', false"],
  ['an assertion of a helper', 'toBe(true)', 'toBeDefined()'],
  ['the condition of a violation', '(isLate)', '(!isLate)'],
  ['a variable that an assertion reads', 'lease.late', 'lease.late > 1'],
])('%s selects its file', (_, before, now) => {
  expect(rangesAfter(before, now)).toEqual(['file']);
});

it('an equal test in another file hides no edit', () => {
  const released = new Map([
    ['a.ts', SPEC],
    ['b.ts', SPEC],
  ]);
  const current = new Map([...released, ['a.ts', SPEC.replace('toBe(1)', 'toBe(2)')]]);
  expect([...editedRanges(released, current).keys()]).toEqual(['a.ts']);
});

it('an edited module selects the specs that import it', () => {
  const specs = [
    { file: 'slow', modules: new Set(['suite']), seconds: 90 },
    { file: 'fast', modules: new Set(['suite']), seconds: 30 },
    { file: 'other', modules: new Set(['rig']), seconds: 1 },
  ];
  expect(selectSpecs(specs, new Map([['suite', ['file']]]), false)).toEqual({ fast: 'all', slow: 'all' });
  expect(selectSpecs(specs, new Map([['suite', ['file']]]), true)).toEqual({ fast: 'all' });
  for (const isSampled of [true, false])
    expect(selectSpecs(specs, new Map([['suite', [[0, 9]]]]), isSampled)).toEqual({
      fast: 'edited',
      slow: 'edited',
    });
});

it('a run executes the edited tests, except those that are listed', () => {
  const folder = resolve('.tmp/compat/filter');
  mkdirSync(`${folder}/test`, { recursive: true });
  writeFileSync(
    `${folder}/test/a.spec.ts`,
    `it('untouched', () => {});
    describe('a lock', () => { declareEdited(() => it.each(['listed', 'edited'])('is %s', () => {})); });`,
  );
  const changes = [{ file: 'a.spec.ts', titles: ['a lock is listed'] }];
  const project = {
    ...config.projects[0],
    roots: [folder],
    testMatch: ['**/a.spec.ts'],
    setupFilesAfterEnv: ['<rootDir>/test/compat/test-filter.ts'],
    globals: { RELEASED_TESTS: { folder, selection: { 'test/a.spec.ts': 'edited' }, changes } },
  };
  const { stdout } = jest(['--json', '--config', JSON.stringify(project)], 'pipe');
  expect(JSON.parse(stdout)).toMatchObject({
    testResults: [{ assertionResults: [{ fullName: 'a lock is edited' }] }],
  });
});

it('the upgrade notes give the reason of each listed change', () => {
  const sections = readFileSync('docs/operations/upgrading.md', 'utf8').split(/^## /m);
  const unexplained = RELEASES.flatMap(({ version, changes = [] }) => {
    // The builds 0.1a to 0.1c share their notes. As a number, 0.10 would be 0.1.
    const release = version.replace(/[a-z]$/, '');
    const notes = sections.find((text) => text.startsWith(`Upgrading from ${release}\n`)) ?? '';
    return changes.filter(({ note, internal }) => (note ? !notes.includes(note) : !internal));
  });
  expect(unexplained).toEqual([]);
});
