import { expect, it } from '@jest/globals';
import { ScheduleSimulation } from './support/schedule-simulation.js';
import { IS_SAMPLED } from '../support/variants.js';

const COUNT = Number(process.env['INTERLOCK_SCHEDULE_SEEDS'] ?? (IS_SAMPLED ? 12 : 100));

it.each(Array.from({ length: COUNT }, (_, seed) => seed))(
  'each due tick runs once or is reported, and nothing else runs (seed %i)',
  async (seed) => {
    await using simulation = new ScheduleSimulation(seed, seed % 3 === 2 ? 'documents' : 'memory');
    const violations = await simulation.run();
    expect(violations.length === 0 ? [] : [...violations, ...simulation.trace]).toEqual([]);
  },
);
