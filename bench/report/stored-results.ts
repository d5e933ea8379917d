import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import type { TargetResult, Report, Table } from './sections.js';

export const RESULTS_FILE = fileURLToPath(new URL('../results.json', import.meta.url));

interface Environment {
  readonly date: string;
  readonly machine: string;
  readonly packages: readonly string[];
}

/** The contents of a results file. The environment is that of the run that created it. */
export interface StoredResults extends Environment {
  readonly scenarios: Readonly<Record<string, StoredScenario>>;
}

interface StoredScenario {
  readonly title: string;
  /** Set by a partial update, which may have run elsewhere. */
  readonly environment?: Environment;
  readonly table: Table;
  readonly targets: readonly Omit<TargetResult, 'figure'>[];
}

export async function readResults(file = RESULTS_FILE): Promise<StoredResults> {
  return JSON.parse(await readFile(file, 'utf8')) as StoredResults;
}

export function resultsOf(
  { machine, sections }: Report,
  packages: readonly string[],
  date: string,
): StoredResults {
  const scenarios = sections.map(({ name, title, table, bars }): [string, StoredScenario] => [
    name,
    { title, table, targets: bars.map((bar) => ({ title: bar.title, passes: bar.passes })) },
  ]);
  return { date, machine, packages, scenarios: Object.fromEntries(scenarios) };
}

/** Replaces the scenarios that were measured again and keeps the others. */
export function mergeResults(
  earlier: StoredResults,
  { scenarios, ...environment }: StoredResults,
): StoredResults {
  const merged = { ...earlier.scenarios };
  for (const [name, scenario] of Object.entries(scenarios)) merged[name] = { ...scenario, environment };
  return { ...earlier, scenarios: merged };
}
