/** Seeds `Math.random` from the name of each test, so that jitter cannot fail a test on a manual clock by chance. */
import { createHash } from 'node:crypto';
import { expect } from '@jest/globals';
import { addEventHandler } from 'jest-circus';
import { Random } from '../models/simulator/random.js';

addEventHandler((event) => {
  if (event.name !== 'test_start') return;
  const name = expect.getState().currentTestName ?? '';
  const random = new Random(createHash('sha256').update(name).digest().readUInt32BE());
  Math.random = () => random.next();
});
