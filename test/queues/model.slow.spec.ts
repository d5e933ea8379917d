/**
 * Compares every store with the reference model. `INTERLOCK_MODEL_RUNS` sets the number of random sequences per store, and
 * `INTERLOCK_MODEL_SEED` selects other sequences.
 */
import { afterAll, beforeAll, describe, it } from '@jest/globals';
import * as fc from 'fast-check';
import { IS_SAMPLED } from '../support/variants.js';
import { describeEdgeCases } from './edge-case-suite.js';
import { anyScenario, orderingScenario } from './model-commands.js';
import { ModelRun } from './model-run.js';
import { VIRTUAL_TIME_STORES, type VirtualTimeStore } from './virtual-time.js';

const RUNS = Number(process.env['INTERLOCK_MODEL_RUNS'] ?? (IS_SAMPLED ? 15 : 100));
const seed = Number(process.env['INTERLOCK_MODEL_SEED'] ?? 1);

describe.each(VIRTUAL_TIME_STORES)('the queue store on $name', ({ start, isSql = false }) => {
  let fixture: VirtualTimeStore;
  beforeAll(async () => {
    fixture = await start();
  });
  afterAll(() => fixture.stop());

  it.each([
    ['any operations, options and limits', anyScenario, RUNS],
    ['keys, delays and priorities', orderingScenario, Math.ceil(RUNS / 5)],
  ])(
    'matches the reference model for %s',
    async (_, scenarios, numRuns) => {
      const property = fc.property(scenarios, (scenario) => new ModelRun(fixture, scenario).run());
      const plugins = [fc.unbiased(), fc.defaultReporter({ includeErrorInReport: true })];
      await fc.assert(property, { seed, numRuns, plugins, noDefaultPlugins: true });
    },
    120_000 + RUNS * 2_000,
  );

  describeEdgeCases(() => fixture, isSql);
});
