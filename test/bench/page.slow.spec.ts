import { expect, test } from '@jest/globals';
import { scenarios } from '../../bench/scenarios/index.js';
import { PAGE_TABLES } from '../../bench/report/page-tables.js';
import { figureOf, PAGES, renderPage, rounded } from '../../bench/report/page.js';
import { mergeResults, readResults, resultsOf } from '../../bench/report/stored-results.js';
import { tableOf, textOf, withoutPadding } from '../docs/pages.js';

const stored = await readResults();
const table = {
  head: ['', 'ms', 'max'],
  rows: [
    ['fast', '1.0', '2.0'],
    ['slow', 'not finished within 10 s'],
    ['broken', 'failed: deadlock'],
  ],
};
const section = { name: 'start', title: 'Start', tookMs: 1, figures: {}, remarks: {}, table, bars: [] };
const update = resultsOf({ machine: 'laptop', sections: [section] }, ['pg 8'], '2030-01-01');

test.each(PAGES)('$file matches its template and the stored results', async (page) => {
  const text = textOf(page.file);
  expect(withoutPadding(text)).toBe(withoutPadding(await renderPage(page, stored)));
  expect(text).not.toMatch(/<!--|\{\{/);
});

test('the README quotes the stored results', () => {
  const [libraries = [], ...rows] = tableOf('README.md', 'Performance').map((row) => row.slice(1));
  const quoted = [
    ['route-free', 'requests/s'],
    ['route-busy', 'requests/s'],
    ['route-busy', 'p99 ms'],
  ] as const;
  expect(rows).toEqual(
    quoted.map(([scenario, column]) =>
      libraries.map((name) => rounded(figureOf(stored, scenario, name, column))),
    ),
  );
});

test('rounding keeps the leading digits of a figure, and a remark whole', () => {
  const figures = ['5536', '199', '9', '1.06', '0.89', 'timed out', '–'];
  expect(figures.map(rounded)).toEqual(['5500', '200', '9', '1.1', '0.9', 'timed out', '–']);
});

test('the capacity page quotes the stored idle results', () => {
  const [, ...rows] = tableOf('docs/operations/capacity.md', 'Idle cost');
  expect(rows.length).toBeGreaterThan(0);
  for (const [, scenario = '', ...figures] of rows) {
    const [, requests, handoff = '–'] = stored.scenarios[scenario.replaceAll('`', '')]?.table.rows[0] ?? [];
    expect(figures).toEqual([requests, handoff]);
  }
});

test('the tables use only columns that the benchmark measures', () => {
  const measured = scenarios.flatMap(({ name, columns }) => columns.map(({ title }) => `${name}: ${title}`));
  for (const [, scenario, column] of Object.values(PAGE_TABLES).flatMap(({ columns }) => columns))
    expect(measured).toContain(`${scenario}: ${column}`);
});

test('a partial update replaces only its scenarios and records their environment', () => {
  const environment = { machine: 'laptop', packages: ['pg 8'] };
  const start = { title: 'Start', date: '2030-01-01', table, targets: [], environment };
  expect(mergeResults(stored, update)).toEqual({ ...stored, scenarios: { ...stored.scenarios, start } });
});

test('an entry without a figure shows the reason, and an unknown column throws', () => {
  const shown = ['fast', 'slow', 'broken', 'absent'].map((entry) => figureOf(update, 'start', entry, 'max'));
  expect(shown).toEqual(['2.0', 'timed out', 'failed', '–']);
  expect(() => figureOf(update, 'start', 'fast', 'p99')).toThrow('p99');
});
