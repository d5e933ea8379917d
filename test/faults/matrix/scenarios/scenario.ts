import type { RunContext } from '../run-context.js';

/** Injects a fault and drives the actors through it. The history is checked afterwards. */
export interface FaultScenario {
  /** The number of actors required. */
  readonly actors: number;
  /** The topology cannot be reused afterwards. */
  readonly discardsTopology?: boolean;
  /** The number of variants, which successive runs cycle through. Default 1. */
  readonly variants?: number;
  /** The time after which a run is considered hung. Default 2 minutes. */
  readonly limitMs?: number;
  run(ctx: RunContext): Promise<void>;
}
