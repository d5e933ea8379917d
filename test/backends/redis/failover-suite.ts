import { expect, it } from '@jest/globals';
import {
  FailoverScenario,
  type FailoverTarget,
  type FailoverReport,
  type FailoverKind,
} from '../../support/backends/failover-scenario.js';

const RECOVERY_LIMIT_MS = 6_000;

/** Runs per suite, set by `npm run failovers`. */
const asked = Number(process.env['INTERLOCK_FAILOVERS'] ?? 0);

/** Returns the default faults, or cycles through faults for the requested number of runs. */
export function failoverFaults(
  usual: FailoverKind[],
  whenAsked = usual,
): [run: number, strike: FailoverKind][] {
  const kinds = asked ? whenAsked : usual;
  return Array.from({ length: asked || usual.length }, (_, at) => [
    at + 1,
    kinds[at % kinds.length] ?? 'losing',
  ]);
}

/** Only with `npm run failovers`: regular tests do not assert on speed. */
export function expectQuickRecovery({ recoveredMs }: FailoverReport): void {
  if (asked) expect(recoveredMs).toBeLessThan(RECOVERY_LIMIT_MS);
}

/** Defines one test per run, and prints its result with `npm run failovers`. */
export function testFailovers(
  topology: string,
  testName: string,
  field: () => FailoverTarget,
  runs: readonly [run: number, strike: FailoverKind][],
  check: (report: FailoverReport, fault: FailoverKind) => void,
): void {
  it.each(runs)(`${testName} (run %i, %s)`, async (run, fault) => {
    const report = await FailoverScenario.run(field(), fault);
    if (asked) process.stdout.write(`${line(topology, run, fault, report)}\n`);
    expect(report.violations).toEqual([]);
    check(report, fault);
  });
}

function line(title: string, run: number, fault: FailoverKind, report: FailoverReport): string {
  const ms = (value: number): string => (Number.isFinite(value) ? `${Math.round(value)} ms` : '–');
  const notified = Object.entries(report.lost)
    .map(([why, count]) => `${count} ${why}`)
    .join(' and ');
  const { served, refused, late, doubles, violations } = report;
  return [
    `${title}, run ${run}, ${fault}`,
    `works again after ${ms(report.recoveredMs)}`,
    `losses told ${notified}, ${ms(report.slackMs)} before the end of the ttl at the latest`,
    `event loop late by ${ms(report.stallMs)} at most`,
    `waiters served ${served}, refused ${refused}`,
    `granted in the last moment ${late}`,
    `in two hands ${doubles} (${ms(report.longestDoubleMs)} at most)`,
    `violations: ${violations.join(', ') || 'none'}`,
  ].join('; ');
}
