import { expect, it } from '@jest/globals';
import { IS_SAMPLED } from '../../support/variants.js';
import { simulateRouteCalls } from './route-calls.js';

it.each(Array.from({ length: IS_SAMPLED ? 5 : 40 }, (_, seed) => seed))(
  "a route's call of a job runs once or fails (seed %i)",
  async (seed) => {
    const { violations, trace } = await simulateRouteCalls(seed);
    expect(violations.length === 0 ? [] : [...violations, ...trace]).toEqual([]);
  },
);
