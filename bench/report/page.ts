import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { PAGE_TABLES } from './page-tables.js';
import type { StoredResults } from './stored-results.js';
import { writeFormatted } from './write-formatted.js';

export interface Page {
  /** Relative to the repository's root. */
  readonly file: string;
  /** For a written page, the names of its generated tables, by the heading that precedes each. */
  readonly tables?: Readonly<Record<string, string>>;
}

const TEMPLATE = new URL('benchmarks.template.md', import.meta.url);

export const PAGES: readonly Page[] = [
  { file: 'docs/reference/benchmarks.md' },
  { file: 'README.md', tables: { '## Performance': 'readme' } },
  { file: 'docs/reference/capacity.md', tables: { '# Capacity': 'cost', '## Idle cost': 'idle' } },
];

function pathOf({ file }: Page): string {
  return fileURLToPath(new URL(`../../${file}`, import.meta.url));
}

export async function writePages(results: StoredResults): Promise<void> {
  for (const page of PAGES) await writeFormatted(pathOf(page), await renderPage(page, results), 'markdown');
}

export async function renderPage(page: Page, results: StoredResults): Promise<string> {
  if (!page.tables) return fillTemplate(await readFile(TEMPLATE, 'utf8'), results);
  let text = await readFile(pathOf(page), 'utf8');
  for (const [heading, name] of Object.entries(page.tables)) {
    const table = new RegExp(`(^${heading}\\n(?:[^#|\\n].*\\n|\\n)*)(?:\\|.*\\n)+`, 'm');
    if (!table.test(text)) throw new Error(`${page.file} needs a table under "${heading}".`);
    text = text.replace(table, (_, before: string) => `${before}${renderTable(results, name)}\n`);
  }
  return text;
}

/** Fills `<!-- environment -->`, `<!-- targets -->`, `<!-- table: name -->` and `{{scenario;entry;column}}`. */
function fillTemplate(template: string, results: StoredResults): string {
  return template
    .replace('<!-- environment -->', () => renderEnvironment(results))
    .replace('<!-- targets -->', () => renderTargets(results))
    .replace(/<!-- table: (\S+) -->/g, (_, name: string) => renderTable(results, name))
    .replace(/\{\{(.+?);(.+?);(.+?)\}\}/g, (_, scenario: string, entry: string, column: string) =>
      figureOf(results, scenario, entry, column),
    );
}

function renderEnvironment({ date, machine, packages, scenarios }: StoredResults): string {
  const updated = Object.keys(scenarios).filter((name) => scenarios[name]?.environment);
  const except = updated.length > 0 ? `, except for \`${updated.join('`, `')}\`` : '';
  return `One run on ${date}${except}: ${machine}.\n\nPackages: ${packages.join(', ')}.`;
}

/** Counts the targets, and lists those that were missed. */
export function renderTargets({ scenarios }: StoredResults): string {
  const all = Object.values(scenarios).flatMap(({ title, targets }) =>
    targets.map((target) => ({ ...target, scenario: title })),
  );
  const missed = all.filter(({ passes }) => !passes).map(({ scenario, title }) => `- ${scenario}, ${title}`);
  if (missed.length === 0) return `All ${all.length} performance targets are met.`;
  return `**Missed targets**, ${missed.length} of ${all.length}:\n\n${missed.join('\n')}`;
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
  return remark.replace(/:.*/s, '');
}

/** Rounds a ratio to one decimal, and an integer to two significant digits. */
export function rounded(figure: string): string {
  const value = Number(figure);
  if (Number.isNaN(value)) return figure;
  return figure.includes('.') ? value.toFixed(1) : String(Number(value.toPrecision(2)));
}

function renderTable(results: StoredResults, name: string): string {
  const table = PAGE_TABLES[name];
  if (!table) throw new Error(`A page uses the unknown table "${name}". Add it to page-tables.ts.`);
  const { heading, columns, entries, isRounded } = table;
  const [[, firstScenario]] = columns;
  const names = entries ?? (results.scenarios[firstScenario]?.table.rows ?? []).map(([entry = '']) => entry);
  const rows = names.map((entry) => [
    entry,
    ...columns
      .map(([, scenario, column]) => figureOf(results, scenario, entry, column))
      .map((figure) => (isRounded ? rounded(figure) : figure)),
  ]);
  return [[heading, ...columns.map(([title]) => title)], ['---', ...columns.map(() => '---:')], ...rows]
    .map((cells) => `| ${cells.join(' | ')} |`)
    .join('\n');
}
