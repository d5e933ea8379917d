import { expect, test } from '@jest/globals';
import { scenarios } from '../../bench/scenarios/index.js';
import { PAGE_TABLES } from '../../bench/report/page-tables.js';
import { figureOf, PAGES, renderPage, renderTargets, rounded } from '../../bench/report/page.js';
import { mergeResults, readResults, resultsOf } from '../../bench/report/stored-results.js';
import { textOf, withoutPadding } from '../docs/pages.js';

const stored = await readResults();
const table = {
  head: ['', 'ms', 'max'],
  rows: [
    ['fast', '1.0', '2.0'],
    ['missing', 'not run: no such package'],
    ['broken', 'failed: deadlock'],
  ],
};
const section = { name: 'start', title: 'Start', tookMs: 1, figures: {}, remarks: {}, table, bars: [] };
const update = resultsOf({ machine: 'laptop', sections: [section] }, ['pg 8'], '2030-01-01');

test.each(PAGES)('$file shows the stored results', async (page) => {
  const text = textOf(page.file);
  expect(withoutPadding(text)).toBe(withoutPadding(await renderPage(page, stored)));
  expect(text).not.toMatch(/<!--|\{\{/);
});

test('results are stored for every scenario, and for no other', () => {
  expect(Object.keys(stored.scenarios)).toEqual(scenarios.map(({ name }) => name));
});

test('the page lists every missed target', () => {
  const rendered = (...passes: boolean[]): string => {
    const bars = passes.map((passed, nth) => ({ title: `target ${nth}`, figure: nth, passes: passed }));
    return renderTargets(
      resultsOf({ machine: 'laptop', sections: [{ ...section, bars }] }, [], '2030-01-01'),
    );
  };
  expect(rendered(true, false)).toBe('**Missed targets**, 1 of 2:\n\n- Start, target 1');
  expect(rendered(true, true)).toBe('All 2 performance targets are met.');
});

test('rounding keeps the leading digits of a figure, and a remark whole', () => {
  const figures = ['5536', '199', '9', '1.06', '0.89', 'failed', '–'];
  expect(figures.map(rounded)).toEqual(['5500', '200', '9', '1.1', '0.9', 'failed', '–']);
});

test('the tables use only columns that the benchmark measures', () => {
  const measured = scenarios.flatMap(({ name, columns }) => columns.map(({ title }) => `${name}: ${title}`));
  for (const [, scenario, column] of Object.values(PAGE_TABLES).flatMap(({ columns }) => columns))
    expect(measured).toContain(`${scenario}: ${column}`);
});

test('a partial update replaces only its scenarios and records their environment', () => {
  const environment = { date: '2030-01-01', machine: 'laptop', packages: ['pg 8'] };
  const start = { title: 'Start', table, targets: [], environment };
  expect(mergeResults(stored, update)).toEqual({ ...stored, scenarios: { ...stored.scenarios, start } });
});

test('an entry without a figure shows the reason, and an unknown column throws', () => {
  const shown = ['fast', 'missing', 'broken', 'absent'].map((entry) =>
    figureOf(update, 'start', entry, 'max'),
  );
  expect(shown).toEqual(['2.0', 'not run', 'failed', '–']);
  expect(() => figureOf(update, 'start', 'fast', 'p99')).toThrow('p99');
});
