import { cpus, totalmem } from 'node:os';
import type { Target, Scenario, Results } from '../scenarios/scenario.js';

export interface Report {
  readonly machine: string;
  readonly sections: readonly Section[];
}

/** The results of one scenario. */
export interface Section {
  readonly name: string;
  readonly title: string;
  readonly tookMs: number;
  /** By entry, then by column. */
  readonly figures: Readonly<Record<string, Readonly<Record<string, number>>>>;
  /** Why an entry has no figures. */
  readonly remarks: Readonly<Record<string, string>>;
  /** The same, formatted. */
  readonly table: Table;
  readonly bars: readonly TargetResult[];
}

export interface Table {
  readonly head: readonly string[];
  /** Each begins with the name of its entry; one without figures has its remark as its only other cell. */
  readonly rows: readonly (readonly string[])[];
}

export interface TargetResult {
  readonly title: string;
  readonly figure: number;
  readonly passes: boolean;
}

export function sectionOf(
  scenario: Scenario,
  results: Results,
  remarks: ReadonlyMap<string, string>,
  tookMs: number,
): Section {
  const { name, title, columns, targets, entries } = scenario;
  const figures = [...results.keys()].map((entry) => [
    entry,
    Object.fromEntries(columns.map((column) => [column.title, column.figure(entry, results)])),
  ]);
  const rows = entries.flatMap((entry) => {
    const remark = remarks.get(entry.name);
    if (remark !== undefined) return [[entry.name, remark]];
    if (!results.has(entry.name)) return [];
    return [[entry.name, ...columns.map(({ figure, digits }) => show(figure(entry.name, results), digits))]];
  });
  return {
    name,
    title,
    tookMs,
    figures: Object.fromEntries(figures) as Section['figures'],
    remarks: Object.fromEntries(remarks),
    table: { head: ['', ...columns.map((column) => column.title)], rows },
    bars: targets.map((bar) => evaluate(bar, results)),
  };
}

/** A target without a figure, as after a failure, is missed. */
function evaluate(bar: Target, results: Results): TargetResult {
  const figure = bar.figure(results);
  const passes =
    Number.isFinite(figure) && (bar.side === 'at most' ? figure <= bar.limit : figure >= bar.limit);
  return { title: `${bar.title}: ${show(figure, bar.digits)} (${bar.side} ${bar.limit})`, figure, passes };
}

export function print({
  title,
  tookMs,
  table: { head, rows },
  bars,
}: Omit<Section, 'name' | 'figures' | 'remarks'>): void {
  const tables = [head, ...rows.filter(({ length }) => length === head.length)];
  const widths = head.map((_, at) => Math.max(...tables.map((row) => row[at]?.length ?? 0)));
  widths[0] = Math.max(...rows.map(([name = '']) => name.length), 0);
  console.log(`\n${title} [${(tookMs / 1000).toFixed(0)} s]`);
  for (const row of [head, ...rows]) {
    const isRemark = row.length < head.length;
    const cells = row.map((cell, at) =>
      at === 0 || isRemark ? cell.padEnd(at === 0 ? (widths[at] ?? 0) : 0) : cell.padStart(widths[at] ?? 0),
    );
    console.log(`  ${cells.join('   ')}`);
  }
  for (const { title: bar, passes } of bars) console.log(`  ${passes ? 'PASS' : 'miss'}  ${bar}`);
}

/** Describes the hardware and servers. */
export function machine(titles: ReadonlySet<string>, areApart: boolean): string {
  const [cpu, ...more] = cpus();
  const memory = Math.round(totalmem() / 2 ** 30);
  return `${more.length + 1} × ${cpu?.model.trim() ?? 'unknown processor'}, ${memory} GiB; Node ${process.versions.node}, ${[...titles].join(', ')} on ${areApart ? 'a core of their own' : 'any core'}, loopback`;
}

export function show(figure: number, digits: number): string {
  return Number.isFinite(figure) ? figure.toFixed(digits) : '–';
}
