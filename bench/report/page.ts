import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { PAGE_TABLES } from './page-tables.js';
import type { StoredResults } from './stored-results.js';
import { writeFormatted } from './write-formatted.js';

export interface Page {
  /** The generated file, relative to the repository's root. */
  readonly file: string;
  /** Its template, in this folder. */
  readonly template: string;
}

/** The summary in the manual, and the detailed tables, which the package leaves out. */
export const PAGES: readonly Page[] = [
  { file: 'docs/benchmarks.md', template: 'benchmarks.template.md' },
  { file: 'bench/results.md', template: 'results.template.md' },
];

export async function writePages(results: StoredResults): Promise<void> {
  for (const page of PAGES) {
    const file = fileURLToPath(new URL(`../../${page.file}`, import.meta.url));
    await writeFormatted(file, await renderPage(page, results), 'markdown');
  }
}

/** Fills the template's `<!-- environment -->`, `<!-- table: name -->` and `{{scenario;entry;column}}` markers. */
export async function renderPage({ template }: Page, results: StoredResults): Promise<string> {
  return (await readFile(new URL(template, import.meta.url), 'utf8'))
    .replace(
      '<!-- environment -->',
      () => `Hardware: ${results.machine}.\n\nPackages: ${results.packages.join(', ')}.`,
    )
    .replace(/<!-- table: (\S+) -->/g, (_, name: string) => renderTable(results, name))
    .replace(/\{\{(.+?);(.+?);(.+?)\}\}/g, (_, scenario: string, entry: string, column: string) =>
      figureOf(results, scenario, entry, column),
    );
}

/** Returns a stored figure, a short reason why the entry has none, or a dash if it was not measured. */
export function figureOf(results: StoredResults, scenario: string, entry: string, column: string): string {
  const table = results.scenarios[scenario]?.table;
  if (!table?.head.includes(column))
    throw new Error(
      `No results for "${column}" of ${scenario}. Run the benchmark with --only ${scenario} --update.`,
    );
  const row = table.rows.find(([name]) => name === entry);
  if (!row) return '–';
  if (row.length === table.head.length) return row[table.head.indexOf(column)] ?? '–';
  const [, remark = ''] = row;
  return remark.startsWith('not finished') ? 'timed out' : remark.replace(/:.*/s, '');
}

/** Rounds a ratio to one decimal, and an integer to two significant digits. */
export function rounded(figure: string): string {
  const value = Number(figure);
  if (Number.isNaN(value)) return figure;
  return figure.includes('.') ? value.toFixed(1) : String(Number(value.toPrecision(2)));
}

function renderTable(results: StoredResults, name: string): string {
  const table = PAGE_TABLES[name];
  if (!table) throw new Error(`The template uses the unknown table "${name}". Add it to page-tables.ts.`);
  const { heading, columns, labels, isRounded } = table;
  const [[, firstScenario]] = columns;
  const rows = (results.scenarios[firstScenario]?.table.rows ?? []).map(([entry = '']) => [
    labels?.[entry] ?? entry,
    ...columns
      .map(([, scenario, column]) => figureOf(results, scenario, entry, column))
      .map((figure) => (isRounded ? rounded(figure) : figure)),
  ]);
  return [[heading, ...columns.map(([title]) => title)], ['---', ...columns.map(() => '---:')], ...rows]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}
