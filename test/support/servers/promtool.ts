/** Evaluates alert rules and queries on synthetic series with `promtool test rules`. */
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { findPromtool } from '../../../scripts/servers/programs.mjs';

/** The value of a series at a minute. Undefined while it is not scraped. */
export type Samples = (minute: number) => number | undefined;

interface Scenario {
  readonly name: string;
  /** By metric name and labels. */
  readonly series: Readonly<Record<string, Samples>>;
}

export interface QueryResult {
  readonly expression: string;
  readonly minute: number;
  readonly values: readonly { readonly labels: string; readonly value: number }[];
}

export interface RuleScenario extends Scenario {
  /** From which minute to which the alert fires, for each time that it does. */
  readonly fires: readonly (readonly [from: number, to: number])[];
}

const EVALUATION_SECONDS = 15;
const MINUTES = 60;
const FIRING = 'ALERTS{alertstate="firing"}';

/** As Prometheus stores them: the first scrape without the series marks it as stale. */
function valuesOf(samples: Samples, scrapeSeconds: number): string {
  const values = Array.from({ length: Math.ceil((MINUTES * 60) / scrapeSeconds) + 1 }, (_, index) =>
    samples((index * scrapeSeconds) / 60),
  );
  return values.map((value, index) => value ?? (values[index - 1] === undefined ? '_' : 'stale')).join(' ');
}

/** An alert may start and end one evaluation early, or one scrape and one evaluation late. */
function checksOf({ fires }: RuleScenario, scrapeSeconds: number): object[] {
  const check = (expression: string, seconds: number, value: number): object => ({
    expr: `${expression} or vector(0)`,
    eval_time: `${seconds}s`,
    exp_samples: [{ labels: '{}', value }],
  });
  const step = `${EVALUATION_SECONDS}s`;
  const starts = `sum(count_over_time((${FIRING} unless ${FIRING} offset ${step})[${MINUTES}m:${step}]))`;
  const lag = scrapeSeconds + EVALUATION_SECONDS;
  return [
    check(starts, MINUTES * 60, fires.length),
    ...fires.flatMap(([from, to]) => [
      check(`max(${FIRING})`, from * 60 - 2 * EVALUATION_SECONDS, 0),
      check(`max(${FIRING})`, from * 60 + lag, 1),
      check(`max(${FIRING})`, to * 60 - lag - EVALUATION_SECONDS, 1),
      check(`max(${FIRING})`, to * 60 + lag + EVALUATION_SECONDS, 0),
    ]),
  ];
}

/** Runs each scenario for an hour at each scrape interval. Returns promtool's report of the failures, if any. */
export function failuresOf(
  rules: string,
  scenarios: readonly RuleScenario[],
  scrapeIntervalsSeconds: readonly number[],
): Promise<string> {
  const tests = scrapeIntervalsSeconds.flatMap((seconds) =>
    scenarios.map((scenario) => testOf(scenario, seconds, checksOf(scenario, seconds))),
  );
  return runTests(rules, tests);
}

/** Returns promtool's report of the queries that have another result, if any. */
export function wrongResultsOf(
  scenario: Scenario,
  scrapeSeconds: number,
  results: readonly QueryResult[],
): Promise<string> {
  const checks = results.map(({ expression, minute, values }) => ({
    expr: expression,
    eval_time: `${minute * 60}s`,
    exp_samples: values,
  }));
  return runTests('groups: []', [testOf(scenario, scrapeSeconds, checks)]);
}

function testOf({ name, series }: Scenario, scrapeSeconds: number, checks: readonly object[]): object {
  return {
    name: `${name}, scraped every ${scrapeSeconds} s`,
    interval: `${scrapeSeconds}s`,
    input_series: Object.entries(series).map(([selector, samples]) => ({
      series: selector,
      values: valuesOf(samples, scrapeSeconds),
    })),
    promql_expr_test: checks,
  };
}

async function runTests(rules: string, tests: readonly object[]): Promise<string> {
  const program = findPromtool();
  if (!program)
    throw new Error('promtool is missing: run `node scripts/servers/prerequisites.mjs prometheus`.');
  const folder = await mkdtemp(join(tmpdir(), 'interlock-promtool-'));
  try {
    const file = { rule_files: ['rules.yml'], evaluation_interval: `${EVALUATION_SECONDS}s`, tests };
    await writeFile(join(folder, 'rules.yml'), rules);
    await writeFile(join(folder, 'tests.yml'), JSON.stringify(file));
    await promisify(execFile)(program, ['test', 'rules', join(folder, 'tests.yml')]);
    return '';
  } catch (error) {
    return `${String(error)}\n${(error as { stdout?: string }).stdout ?? ''}`;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
