import { expect, test } from '@jest/globals';
import { faultTable, mergeCases, summaryOf, type CaseResult } from '../faults/matrix/report.js';
import { textOf, withoutPadding } from './pages.js';

const result = (name: string, runs: number): CaseResult => ({
  case: name,
  date: '2030-01-01',
  runs,
  violations: 0,
  worstMs: {},
});

test('the fault injection page summarizes the stored results', () => {
  const stored = JSON.parse(textOf('test/faults/matrix/results.json')) as CaseResult[];
  expect(withoutPadding(textOf('docs/contributing/reliability.md'))).toContain(
    withoutPadding(summaryOf(stored)),
  );
});

test('the fault injection page lists the time limits of each fault', () => {
  expect(withoutPadding(textOf('docs/contributing/reliability.md'))).toContain(withoutPadding(faultTable()));
});

test('new results replace their own cases and are sorted by fault and backend', () => {
  const merged = mergeCases([result('2C', 1), result('10R', 1)], [result('10R', 5), result('2R', 5)]);
  expect(merged).toEqual([result('2R', 5), result('2C', 1), result('10R', 5)]);
});
