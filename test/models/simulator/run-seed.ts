import { Simulation, type SimulationResult, type Flaws } from './simulation.js';
import { realProcess } from '../../support/real-process.js';

/** Unhandled rejections since the current simulation began. */
const unhandled: string[] = [];

/** Runs one simulation. Only one may run in a process at a time. */
export async function runSeed(seed: number, flaws: Flaws = {}, traces = false): Promise<SimulationResult> {
  if (!realProcess.listeners('unhandledRejection').includes(note)) realProcess.on('unhandledRejection', note);
  unhandled.length = 0;
  const result = await new Simulation(seed, flaws, traces).run();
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
