import { simulateOneOffs } from './one-off/simulation.js';
import { blockingPlanOf, slowShardsPlanOf } from './plan.js';
import { simulate } from './simulation.js';

/** The ways to run a seed. */
export const SCENARIOS = {
  /** Two jobs of any kind meet 15 random events. Runs fail, outlast their `atMost` and hang. */
  ticks: (seed: number) => simulate(seed),
  /**
   * Replaces, pauses and removes one-off jobs beside a job that always hangs. Each must run for its latest time and
   * data, or be reported.
   */
  'one-offs': simulateOneOffs,
  /** Lets runs hang undisturbed. */
  blocking: (seed: number) => simulate(seed, blockingPlanOf(seed)),
  /** Keeps a sharded job on an overloaded document server. */
  'slow-shards': (seed: number) => simulate(seed, slowShardsPlanOf(seed)),
};
