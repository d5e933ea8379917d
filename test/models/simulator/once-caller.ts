/** Callers that receive the same events in every process, and handle each with `once`. */
import { LockError } from '../../../lib/common/errors/errors.js';
import type { LockService } from '../../../lib/locks/lock.service.js';
import type { Process } from './process.js';
import type { Random } from './random.js';

const EVENT_EVERY_MS = 120;
/** The markers outlast the simulation, and the leases do not. */
const OPTIONS = { within: '1h', ttl: 150, wait: 100 } as const;

/** One execution of the work for an event. */
export interface OnceRun {
  readonly key: string;
  readonly process: Process;
}

/** Handles events until `untilMs` in simulation time, and appends each execution to `runs`. */
export async function callOncePerKey(
  process: Process,
  random: Random,
  untilMs: number,
  runs: OnceRun[],
): Promise<void> {
  const { time } = process.host;
  const handle = async (event: number): Promise<void> => {
    const key = `event:${event}`;
    const work = (): Promise<void> => {
      runs.push({ key, process });
      return process.sleep(random.between(0, 80));
    };
    await (process.locks as LockService).once(key, OPTIONS, work).catch((error: unknown) => {
      if (!(error instanceof LockError)) throw error;
    });
  };
  while (time.nowMs < untilMs && !process.stopped) {
    // All processes receive an event at about the same time, so that they split the votes.
    await process.sleep(EVENT_EVERY_MS - (time.nowMs % EVENT_EVERY_MS) + 1);
    const event = Math.floor(time.nowMs / EVENT_EVERY_MS);
    // A redelivery arrives after the first call's lease has expired.
    await Promise.all([handle(event), event > 2 && handle(event - 2)]);
  }
}

/** Describes each event whose work was repeated, although the process of the earlier run has not logged its key. */
export function silentRepeats(runs: readonly OnceRun[]): string[] {
  return runs.flatMap(({ key, process }, index) => {
    const repeat = runs.find((other, later) => later > index && other.key === key);
    const isLogged = process.warnings.some((line) => line.includes(`"${key}"`));
    if (!repeat || isLogged || process.host.isDead) return [];
    return `R6: ${repeat.process.name} repeated the work for ${key}, and ${process.name} did not log that key`;
  });
}
