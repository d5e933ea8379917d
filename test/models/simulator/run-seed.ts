import { planOf } from './plan.js';
import { Random } from './random.js';
import { redlockPlanOf } from './redlock/quorum-plan.js';
import { Simulation, type SimulationResult, type Flaws } from './simulation.js';
import { realProcess } from '../../support/real-process.js';

export interface SeedOptions {
  /** Simulates Redlock instead of a single server. */
  readonly redlock?: boolean | undefined;
  readonly flaws?: Flaws;
  readonly traces?: boolean;
}

/** Unhandled rejections since the current simulation began. */
const unhandled: string[] = [];

/** Runs one simulation. Only one may run in a process at a time. */
export async function runSeed(seed: number, options: SeedOptions = {}): Promise<SimulationResult> {
  if (!realProcess.listeners('unhandledRejection').includes(note)) realProcess.on('unhandledRejection', note);
  unhandled.length = 0;
  const plan = options.redlock ? redlockPlanOf(seed) : planOf(seed);
  // The library's jitter must follow the seed too.
  const { random } = Math;
  const jitter = new Random(~seed);
  Math.random = () => jitter.next();
  const result = await new Simulation(plan, options.flaws, options.traces).run().finally(() => {
    Math.random = random;
  });
  // Node reports unhandled rejections at the end of a tick.
  await new Promise<void>((resolve) => {
    setImmediate(resolve);
  });
  if (unhandled.length === 0) return result;
  const problems = unhandled.map((what) => `I7: unhandled rejection: ${what}`);
  return { ...result, problems: [...result.problems, ...problems] };
}

function note(reason: unknown): void {
  unhandled.push(String(reason));
}
