import { expect, it } from '@jest/globals';
import { IS_SAMPLED } from '../../support/variants.js';
import { simulate, type Report } from './simulation.js';

const SEEDS = Number(process.env['INTERLOCK_SHARING_SEEDS'] ?? (IS_SAMPLED ? 1_200 : 6_000));

it(`${SEEDS} random programs keep mutual exclusion until the commit, finish, and release every lock`, async () => {
  const failed: Report[] = [];
  for (let seed = 0; seed < SEEDS && failed.length < 3; seed++) {
    const report = await simulate(seed);
    if (report.violations.length > 0) failed.push(report);
  }
  expect(failed).toEqual([]);
}, 600_000);
