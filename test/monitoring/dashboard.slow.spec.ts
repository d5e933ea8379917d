/** Each panel of the dashboard shows what has happened, with the legend that an operator reads. Times are minutes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { wrongResultsOf, type QueryResult, type Samples } from '../support/servers/promtool.js';
import { during, eventsAt, every, only, withGap } from './samples.js';

type Series = Readonly<Record<string, Samples>>;
/** The values of panels, by title and legend. */
type View = Readonly<Record<string, Readonly<Record<string, number>>>>;

const DASHBOARD = JSON.parse(
  readFileSync(join(import.meta.dirname, '../../monitoring/dashboard.json'), 'utf8'),
) as {
  panels: { title: string; targets?: { expr: string; legendFormat: string }[] }[];
};
const QUERIES = DASHBOARD.panels.flatMap(({ title, targets = [] }) =>
  targets.map((target) => ({ title, ...target })),
);
const BUCKETS = [1, 5, 60, 900, 3_600, Infinity];
const INTERNAL_PATTERNS = [
  'tick:nightly',
  'tick:nightly/overlap',
  'leader:default',
  'shards:outbox',
  'shard-map:outbox',
  'shard:outbox:<index>',
  'health',
];
const SEAT = { pattern: 'seat:<id>' };

/** The values of every panel while seats are sold and no job is due. */
const HEALTHY: View = {
  'Lock servers up': { redis: 1 },
  'Leaders per group': { 'shop default': 1 },
  'Lost locks': {},
  'Acquisitions by outcome': { acquired: 2 },
  'Waiting callers': { 'seat:<id>': 0 },
  'Oldest stuck hold': { none: 0 },
  'Held locks': { 'seat:<id>': 2 },
  'Wait time, p99': { 'seat:<id>': 1 },
  'Hold time, p99': { 'seat:<id>': 5 },
  Runs: { nightly: 0 },
  'Running jobs': { nightly: 0 },
  'Final failures and missed ticks': {},
  'Run time, mean': {},
  'Waiting messages': { mail: 3 },
  'Age of the oldest message': { mail: 2 },
  'Dead letters': { mail: 0 },
};

/** Labels each line of a panel with its legend. Rounds, because `increase` extrapolates, and drops NaN, which is not drawn. */
function resultsOf(minute: number, view: View): QueryResult[] {
  return QUERIES.map(({ title, expr, legendFormat }) => {
    const query = expr.replaceAll('$job', 'shop|blog').replaceAll('$__rate_interval', '5m');
    const labels = [...legendFormat.matchAll(/{{(\w+)}}/g)].map(([, label]) => `"${label}"`);
    const joined = `label_join(round(${query}) >= 0, "legend", " ", ${labels.join()})`;
    return {
      expression: `sum by (legend) (label_replace(${joined}, "legend", "$1 $2", "legend", "(.*)  (.*)")) # ${title}`,
      minute,
      values: Object.entries(view[title] ?? {}).map(([legend, value]) => ({
        labels: `{legend="${legend}"}`,
        value,
      })),
    };
  });
}

/** Both the name and the labels lack their prefix. */
function metric(name: string, labels: Record<string, string>, samples: Samples | number): Series {
  const pairs = Object.entries(labels).map(
    ([label, value]) => `${label === 'le' ? '' : 'interlock_'}${label}="${value}"`,
  );
  return { [`interlock_${name}{${pairs.join()}}`]: typeof samples === 'number' ? () => samples : samples };
}

const merged = (parts: readonly Series[]): Series =>
  Object.fromEntries(parts.flatMap((part) => Object.entries(part)));

const each = (series: Series, change: (samples: Samples) => Samples): Series =>
  Object.fromEntries(Object.entries(series).map(([name, samples]) => [name, change(samples)]));

/** Adds the labels of a scrape target. */
const scraped = (job: string, instance: string, series: Series): Series =>
  Object.fromEntries(
    Object.entries(series).map(([name, samples]) => [
      name.replace('{', `{job="${job}",instance="${instance}",`),
      samples,
    ]),
  );

const perSecond: Samples = (minute) => minute * 60;

it('has an expectation for every panel', () => {
  expect(QUERIES.map(({ title }) => title)).toEqual(Object.keys(HEALTHY));
});

describe.each([
  { source: 'the Prometheus exporter', unit: '', scrapeSeconds: 14 },
  { source: 'OTLP', unit: '_seconds', scrapeSeconds: 60 },
])('with the metrics of $source, the dashboard', ({ unit, scrapeSeconds }) => {
  /** A histogram of equal durations. Unlike a counter, it does not exist before its first event. */
  function durations(name: string, labels: Record<string, string>, seconds: number, count: Samples): Series {
    const part = (suffix: string, perEvent: number, bucket = {}) =>
      metric(`${name}_duration${unit}_${suffix}`, { ...labels, ...bucket }, (minute) =>
        count(minute) ? count(minute)! * perEvent : undefined,
      );
    return merged([
      part('count', 1),
      part('sum', seconds),
      ...BUCKETS.map((le) =>
        part('bucket', Number(seconds <= le), { le: le === Infinity ? '+Inf' : `${le}` }),
      ),
    ]);
  }

  const runs = (outcome: string, seconds: number, count: Samples): Series => ({
    ...metric('job_runs_total', { job: 'nightly', outcome }, count),
    ...durations('job', { job: 'nightly', outcome }, seconds, count),
  });

  const traffic = (pattern: string, outcome: string, waiting: number): Series => ({
    ...metric('acquisitions_total', { pattern, outcome }, perSecond),
    ...metric('losses_total', { pattern, reason: 'gone' }, 0),
    ...metric('held', { pattern }, 1),
    ...metric('waiting', { pattern }, waiting),
    ...durations('wait', { pattern, outcome }, 0.1, perSecond),
    ...durations('hold', { pattern }, 2, perSecond),
  });

  /** A healthy instance, except for the changes. The instance `a` leads. */
  const instance = (name: string, ...changes: Series[]): Series =>
    scraped(
      'shop',
      name,
      merged([
        metric('owed', {}, 0),
        metric('node_up', { node: 'redis' }, 1),
        metric('leader', { group: 'default' }, Number(name === 'a')),
        metric(`contended_hold_age${unit}`, { pattern: 'none' }, 0),
        traffic(SEAT.pattern, 'acquired', 0),
        ...INTERNAL_PATTERNS.map((pattern) => traffic(pattern, 'busy', 1)),
        runs('done', 0, eventsAt()),
        metric('job_running', { job: 'nightly' }, 0),
        metric('job_failures_total', { job: 'nightly', outcome: 'failed' }, 0),
        metric('queue_depth', { queue: 'mail', state: 'waiting' }, 3),
        metric('queue_depth', { queue: 'mail', state: 'dead' }, 0),
        metric(`queue_oldest_age${unit}`, { queue: 'mail' }, 2),
        ...changes,
      ]),
    );

  /** @param views by minute, the panels that differ from `HEALTHY` */
  function wrongPanels(instances: readonly Series[], views: Record<number, View>): Promise<string> {
    const results = Object.entries(views).flatMap(([minute, view]) =>
      resultsOf(Number(minute), { ...HEALTHY, ...view }),
    );
    return wrongResultsOf({ name: 'dashboard', series: merged(instances) }, scrapeSeconds, results);
  }

  const ONE_RUN: View = { Runs: { nightly: 1 }, 'Run time, mean': { nightly: 1_000 } };

  it('shows the first and the later runs of a healthy day, and no internal lock', async () => {
    const a = instance('a', runs('done', 1_000, eventsAt(20, 40)));
    expect(await wrongPanels([a, instance('b')], { 10: {}, 22: ONE_RUN, 30: {}, 42: ONE_RUN })).toBe('');
  });

  it('shows a hung job as running, and does not take its skipped ticks for quick runs', async () => {
    const a = instance('a', metric('job_running', { job: 'nightly' }, during(10, 99, 1, 0)));
    const b = instance(
      'b',
      runs('skipped', 0, eventsAt(...every(1, 11, 60))),
      metric('job_failures_total', { job: 'nightly', outcome: 'skipped' }, eventsAt(13)),
    );
    const running = { 'Running jobs': { nightly: 1 } };
    const reported = { ...running, 'Final failures and missed ticks': { 'nightly skipped': 1 } };
    expect(await wrongPanels([a, b], { 15: reported, 50: running })).toBe('');
  });

  it('names the pattern of a stuck lock, not the instance that waits for it', async () => {
    const waiter = instance(
      'b',
      metric(`contended_hold_age${unit}`, SEAT, only(10, 99, during(10, 20, 180, 0))),
      metric('waiting', SEAT, during(7, 20, 4, 0)),
    );
    const views = {
      15: { 'Oldest stuck hold': { none: 0, 'seat:<id>': 180 }, 'Waiting callers': { 'seat:<id>': 4 } },
      25: { 'Oldest stuck hold': { none: 0, 'seat:<id>': 0 } },
    };
    expect(await wrongPanels([instance('a'), waiter], views)).toBe('');
  });

  it('shows the first run after a restart, and not the earlier one again', async () => {
    const restarted = instance('b', runs('done', 1_000, during(0, 20, eventsAt(10), eventsAt(40))));
    const b = each(restarted, (samples) => withGap(20, 21, samples));
    expect(await wrongPanels([instance('a'), b], { 12: ONE_RUN, 23: {}, 25.5: {}, 42: ONE_RUN })).toBe('');
  });

  it('shows what a new instance did before its first scrape', async () => {
    const b = each(instance('b'), (samples) => only(0, 20, samples));
    const replacement = instance(
      'c',
      runs('failed', 1_000, eventsAt(20)),
      metric('job_failures_total', { job: 'nightly', outcome: 'failed' }, 1),
      metric('losses_total', { ...SEAT, reason: 'gone' }, 1),
    );
    const c = each(replacement, (samples) => only(20, 99, samples));
    const failed = {
      ...ONE_RUN,
      'Lost locks': { 'seat:<id>': 1 },
      'Final failures and missed ticks': { 'nightly failed': 1 },
    };
    expect(await wrongPanels([instance('a'), b, c], { 22: failed, 30: {} })).toBe('');
  });

  it('does not repeat old events after failed scrapes', async () => {
    const events = [
      runs('done', 1_000, eventsAt(10)),
      metric('losses_total', { ...SEAT, reason: 'gone' }, eventsAt(10)),
    ];
    const b = each(instance('b', ...events), (samples) => withGap(20, 40, samples));
    expect(await wrongPanels([instance('a'), b], { 44: {} })).toBe('');
  });

  it('shows the first use of a rare lock, even if its pattern resembles an internal one', async () => {
    const labels = { pattern: 'leader:<team>' };
    const a = instance(
      'a',
      durations('wait', labels, 3, eventsAt(10)),
      durations('hold', labels, 0.5, eventsAt(10)),
    );
    const used = {
      'Wait time, p99': { 'seat:<id>': 1, 'leader:<team>': 5 },
      'Hold time, p99': { 'seat:<id>': 5, 'leader:<team>': 1 },
    };
    expect(await wrongPanels([a, instance('b')], { 12: used, 20: {} })).toBe('');
  });

  it('shows a leader that cannot reach the server', async () => {
    const a = instance(
      'a',
      metric('node_up', { node: 'redis' }, during(10, 20, 0, 1)),
      metric('leader', { group: 'default' }, during(10, 20, 0, 1)),
      metric('losses_total', { pattern: 'leader:default', reason: 'silent' }, eventsAt(10)),
    );
    const outage = {
      'Lock servers up': { redis: 0 },
      'Leaders per group': { 'shop default': 0 },
      'Lost locks': { 'leader:default': 1 },
    };
    expect(await wrongPanels([a, instance('b')], { 12: outage, 25: {} })).toBe('');
  });

  it('does not show the leaders of two applications as two leaders of one group', async () => {
    const others = ['blog', 'unselected'].map((job) =>
      scraped(job, 'c', metric('leader', { group: 'default' }, 1)),
    );
    const leaders = { 'Leaders per group': { 'shop default': 1, 'blog default': 1 } };
    expect(await wrongPanels([instance('a'), instance('b'), ...others], { 10: leaders })).toBe('');
  });
});
