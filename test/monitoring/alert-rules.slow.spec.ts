/** Each shipped alert rule fires when docs/reference/troubleshooting.md and docs/contributing/known-limits.md say, and once per event. Times are minutes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import { failuresOf, type RuleScenario, type Samples } from '../support/servers/promtool.js';
import { variants } from '../support/variants.js';
import { during, eventsAt, every, only, withGap } from './samples.js';

const RULES = readFileSync(join(import.meta.dirname, '../../monitoring/alerts.yml'), 'utf8');
const [HEADER, ...SOURCES] = RULES.split(/^(?= +- alert: )/m);
/** The first is out of step with the evaluations. The second is the default of Prometheus and of OTLP exporters. */
const SCRAPE_SECONDS = variants([14, 60]);
const KEEP_FIRING = 3;

/** Names a series of the instance `a` or `b`. */
type SeriesOf = (instance: string) => string;

const seriesOf =
  (metric: string, labels = ''): SeriesOf =>
  (instance) =>
    `${metric}{job="shop",instance="${instance}"${labels && `,${labels}`}}`;

/** For an alert that fires at an event, and resolves after a window without another. */
function eventScenarios(of: SeriesOf, window: number, ignored: SeriesOf): RuleScenario[] {
  const once = (at: number) => [[at, at + window]] as const;
  const a = of('a');
  return [
    { name: 'no event', series: { [a]: () => 0 }, fires: [] },
    { name: 'an event of another kind', series: { [ignored('a')]: eventsAt(5) }, fires: [] },
    { name: 'one event', series: { [a]: eventsAt(5) }, fires: once(5) },
    { name: 'two events far apart', series: { [a]: eventsAt(5, 30) }, fires: [...once(5), ...once(30)] },
    {
      name: 'events on two instances',
      series: { [a]: eventsAt(5), [of('b')]: eventsAt(7) },
      fires: [[5, 7 + window]],
    },
    { name: 'a new label value that starts at 1', series: { [a]: only(5, 99, 1) }, fires: once(5) },
    {
      name: 'an instance that exits after an event',
      series: { [a]: only(0, 6, eventsAt(5)) },
      fires: once(5),
    },
    { name: 'an instance that is scraped once', series: { [a]: only(5, 5.2, 1) }, fires: once(5) },
    { name: 'a restart', series: { [a]: withGap(30, 31, during(0, 30, eventsAt(5), 0)) }, fires: once(5) },
    {
      name: 'an event after a restart',
      series: { [a]: during(0, 30, eventsAt(5), eventsAt(32)) },
      fires: [...once(5), ...once(32)],
    },
    { name: 'failed scrapes while it fires', series: { [a]: withGap(6, 8, only(5, 99, 1)) }, fires: once(5) },
    { name: 'a short gap later', series: { [a]: withGap(25, 26, eventsAt(5)) }, fires: once(5) },
    { name: 'a long gap later', series: { [a]: withGap(22, 40, eventsAt(5)) }, fires: once(5) },
    { name: 'an event in a long gap', series: { [a]: withGap(5, 25, eventsAt(10)) }, fires: once(25) },
  ];
}

/** For an alert that fires when a gauge has had a bad value for `wait` minutes. */
function stateScenarios(of: SeriesOf, good: number, bad: number, wait: number): RuleScenario[] {
  const incident = during(5, 30, bad, good);
  const fires = [[5 + wait, 30 + KEEP_FIRING]] as const;
  const a = of('a');
  return [
    { name: 'the last healthy value', series: { [a]: () => good }, fires: [] },
    { name: 'a short incident', series: { [a]: during(5, 5 + wait - 0.5, bad, good) }, fires: [] },
    { name: 'a lasting incident', series: { [a]: incident }, fires },
    { name: 'an incident on two instances', series: { [a]: incident, [of('b')]: incident }, fires },
    { name: 'a new label value', series: { [a]: only(5, 99, incident) }, fires },
    { name: 'failed scrapes in an incident', series: { [a]: withGap(15, 17, incident) }, fires },
    {
      name: 'a restart in an incident',
      series: { [a]: withGap(15, 16, during(16, 17, good, incident)) },
      fires,
    },
    {
      name: 'a replaced instance',
      series: { [a]: only(0, 15, incident), [of('b')]: only(17, 99, incident) },
      fires,
    },
    { name: 'an instance that exits in an incident', series: { [a]: only(0, 30, incident) }, fires },
    {
      name: 'an instance that exits after one bad value',
      series: { [a]: only(0, 5.2, incident) },
      fires: [],
    },
  ];
}

function unavailableScenarios(): RuleScenario[] {
  const outcome = (value: string) => seriesOf('interlock_acquisitions_total', `interlock_outcome="${value}"`);
  const [a, b] = [outcome('unknown')('a'), outcome('denied')('b')];
  const failing = (label: string) =>
    seriesOf('interlock_acquisitions_total', `interlock_outcome="unknown",${label}`)('a');
  const outage = eventsAt(...every(0.1, 5, 30));
  const fires = [[7.5, 31.5 + KEEP_FIRING]] as const;
  return [
    { name: 'one failure', series: { [a]: eventsAt(5) }, fires: [] },
    { name: 'many failures in 30 s', series: { [a]: eventsAt(...every(0.01, 4.75, 5.25)) }, fires: [] },
    { name: 'a failure every three minutes', series: { [a]: eventsAt(...every(3, 5, 50)) }, fires: [] },
    { name: 'a new label value that starts at 1', series: { [a]: only(5, 99, 1) }, fires: [] },
    { name: 'a restart', series: { [a]: during(0, 30, eventsAt(5), 0) }, fires: [] },
    { name: 'a gap', series: { [a]: withGap(20, 30, eventsAt(5)) }, fires: [] },
    { name: 'busy keys', series: { [outcome('busy')('a')]: outage }, fires: [] },
    { name: 'an outage', series: { [a]: outage }, fires },
    {
      name: 'an outage of several patterns',
      series: {
        [failing('interlock_pattern="seat"')]: outage,
        [failing('interlock_pattern="cart"')]: outage,
      },
      fires,
    },
    {
      name: 'an outage of two lock services',
      series: { [a]: outage, [failing('interlock_name="billing"')]: outage },
      fires: [...fires, ...fires],
    },
    { name: 'an outage with one call a minute', series: { [a]: eventsAt(...every(1, 5, 30)) }, fires },
    { name: 'failed scrapes in an outage', series: { [a]: withGap(15, 18, outage) }, fires },
    {
      name: 'a restart in an outage',
      series: { [a]: during(0, 15, outage, eventsAt(...every(0.1, 16, 30))) },
      fires,
    },
    { name: 'a replaced instance', series: { [a]: only(0, 15, outage), [b]: only(17, 99, outage) }, fires },
  ];
}

function blockedScenarios(): RuleScenario[] {
  const late = (pattern: string) =>
    seriesOf('interlock_renewals_late_total', `interlock_pattern="${pattern}"`);
  const [a, other, b] = [late('seat')('a'), late('cart')('a'), late('seat')('b')];
  const fires = [[8, 15]] as const;
  return [
    { name: 'one late renewal', series: { [a]: eventsAt(5) }, fires: [] },
    {
      name: 'one stall with many locks',
      series: { [a]: eventsAt(5, 5, 5), [other]: eventsAt(5) },
      fires: [],
    },
    { name: 'one stall on each instance', series: { [a]: eventsAt(5), [b]: eventsAt(8) }, fires: [] },
    { name: 'two stalls far apart', series: { [a]: eventsAt(5, 17) }, fires: [] },
    { name: 'a new label value that starts at 1', series: { [a]: only(5, 99, 1) }, fires: [] },
    { name: 'a restart after a stall', series: { [a]: during(0, 8, eventsAt(5), 0) }, fires: [] },
    { name: 'failed scrapes after a stall', series: { [a]: withGap(7, 13, eventsAt(5)) }, fires: [] },
    { name: 'two stalls', series: { [a]: eventsAt(5, 8) }, fires },
    { name: 'two stalls with different locks', series: { [a]: eventsAt(5), [other]: only(8, 99, 1) }, fires },
    { name: 'failed scrapes after two stalls', series: { [a]: withGap(10, 12, eventsAt(5, 8)) }, fires },
    { name: 'an instance that exits after two stalls', series: { [a]: only(0, 10, eventsAt(5, 8)) }, fires },
  ];
}

function leaderScenarios(): RuleScenario[] {
  const leader = seriesOf('interlock_leader', 'interlock_group="default"');
  const [a, b, up] = [leader('a'), leader('b'), seriesOf('up')('a')];
  return [
    ...stateScenarios(leader, 1, 0, 1),
    { name: 'a follower', series: { [a]: () => 1, [b]: () => 0 }, fires: [] },
    { name: 'a failover', series: { [a]: only(0, 5, 1), [b]: during(0, 5.3, 0, 1) }, fires: [] },
    {
      name: 'failed scrapes of the leader',
      series: { [a]: withGap(5, 7.5, () => 1), [up]: during(5, 7.5, 0, 1), [b]: () => 0 },
      fires: [],
    },
    {
      name: 'a removed leader without a successor',
      series: { [a]: only(0, 5, 1), [up]: only(0, 5, 1), [b]: during(0, 30, 0, 1) },
      fires: [[6, 30 + KEEP_FIRING]],
    },
    {
      name: 'a crashed leader without a successor',
      series: { [a]: only(0, 5.1, 1), [up]: during(0, 5.1, 1, 0), [b]: during(0, 30, 0, 1) },
      fires: [[9, 30 + KEEP_FIRING]],
    },
  ];
}

const losses = (reason: string) => seriesOf('interlock_losses_total', `interlock_reason="${reason}"`);
const failures = (outcome: string) =>
  seriesOf('interlock_job_failures_total', `interlock_outcome="${outcome}"`);
const depth = (state: string) => seriesOf('interlock_queue_depth', `interlock_state="${state}"`);
const stuckFor = seriesOf('interlock_contended_hold_age');
const waiting = seriesOf('interlock_waiting');
/** The basic scenario for a further series that the rule selects. */
const lasting = (of: SeriesOf, good: number, bad: number, wait: number): RuleScenario[] =>
  stateScenarios(of, good, bad, wait).filter(({ name }) => name === 'a lasting incident');

/** No message is deliverable, so the age is 0. */
function blockedKeyScenarios(): RuleScenario[] {
  const waiting = (samples: Samples) => ({
    [seriesOf('interlock_queue_oldest_age')('a')]: () => 0,
    [depth('waiting')('a')]: samples,
  });
  const completed = seriesOf('interlock_queue_process_duration_count', 'interlock_outcome="completed"');
  const fires = [[15, 30 + KEEP_FIRING]] as const;
  return [
    { name: 'a key that stays blocked', series: waiting(during(5, 30, 1, 0)), fires },
    { name: 'a blocked key that grows', series: waiting(during(5, 30, Math.floor, 0)), fires },
    { name: 'a key that is blocked briefly', series: waiting(during(5, 13, 1, 0)), fires: [] },
    {
      name: 'a key whose handler pushes its successor',
      series: { ...waiting(during(5, 30, 1, 0)), [completed('a')]: (minute) => Math.floor(minute * 60) },
      fires: [],
    },
    {
      name: 'a key that hangs after some work',
      series: { ...waiting(during(5, 30, 1, 0)), [completed('a')]: (minute) => Math.min(minute, 1) },
      fires,
    },
    { name: 'a key that is blocked briefly at startup', series: waiting(during(0, 8, 1, 0)), fires: [] },
    {
      name: 'a busy key',
      series: waiting(during(5, 30, (minute) => 1 + (Math.floor(minute) % 3), 0)),
      fires: [],
    },
  ];
}

const SCENARIOS: Readonly<Record<string, readonly RuleScenario[]>> = {
  LockServerDown: [
    ...stateScenarios(seriesOf('interlock_node_up'), 1, 0, 1),
    {
      name: 'one of two instances',
      series: {
        [seriesOf('interlock_node_up')('a')]: () => 1,
        [seriesOf('interlock_node_up')('b')]: during(5, 30, 0, 1),
      },
      fires: [[6, 30 + KEEP_FIRING]],
    },
  ],
  LocksUnavailable: unavailableScenarios(),
  LockLost: eventScenarios(losses('gone'), 5, losses('shutdown')),
  LockStuck: [
    // the gauge applies the rule, so the alert does not wait
    ...stateScenarios(stuckFor, 0, 121, 0).filter(({ fires }) => fires.length > 0),
    ...lasting(seriesOf('interlock_contended_hold_age_seconds'), 0, 121, 0),
    { name: 'no stuck lock', series: { [stuckFor('a')]: () => 0 }, fires: [] },
    {
      name: 'one timeout behind a holder with a short atMost',
      series: { [stuckFor('a')]: during(5, 6, 10, 0) },
      fires: [[5, 6 + KEEP_FIRING]],
    },
  ],
  LockContention: [
    ...stateScenarios(waiting, 50, 101, 5),
    { name: 'exactly 100 callers', series: { [waiting('a')]: () => 100 }, fires: [] },
    {
      name: 'callers on two instances',
      series: { [waiting('a')]: () => 60, [waiting('b')]: during(5, 30, 60, 0) },
      fires: [[10, 30 + KEEP_FIRING]],
    },
  ],
  EventLoopBlocked: blockedScenarios(),
  NoLeader: leaderScenarios(),
  JobFailed: [
    ...eventScenarios(failures('failed'), 15, failures('skipped')),
    { name: 'a crash', series: { [failures('died')('a')]: eventsAt(5) }, fires: [[5, 20]] },
  ],
  JobSkipped: eventScenarios(failures('skipped'), 15, failures('failed')),
  JobOverdue: [
    ...eventScenarios(failures('missed'), 15, failures('failed')),
    { name: 'a timeout', series: { [failures('timed-out')('a')]: eventsAt(5) }, fires: [[5, 20]] },
  ],
  DeadLetters: [
    ...stateScenarios(depth('dead'), 0, 1, 1),
    { name: 'waiting messages', series: { [depth('waiting')('a')]: () => 9 }, fires: [] },
  ],
  QueueBacklog: [
    ...stateScenarios(seriesOf('interlock_queue_oldest_age'), 300, 301, 5),
    ...lasting(seriesOf('interlock_queue_oldest_age_seconds'), 300, 301, 5),
    ...blockedKeyScenarios(),
  ],
};

it.each(SOURCES.map((source) => [/alert: (\w+)/.exec(source)![1]!, source]))(
  '%s fires as described through restarts, new series, exits and gaps',
  async (alert, source) => {
    const scenarios = SCENARIOS[alert] ?? [];
    expect(scenarios).not.toEqual([]);
    expect(await failuresOf(HEADER + source, scenarios, SCRAPE_SECONDS)).toBe('');
  },
);
