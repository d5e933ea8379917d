import { commandsSent } from '../meters/command-count.js';
import { median } from '../meters/stats.js';
import { instanceOf } from './instances.js';

export interface CyclesTerms {
  readonly library: string;
  readonly key: string;
  /** Per caller. */
  readonly times: number;
}

/** Times each cycle of one caller, and returns the median. A mean would reflect machine stalls. */
export async function pace({
  library,
  key,
  times,
}: CyclesTerms): Promise<{ typicalMs: number; calls: number }> {
  const locks = await instanceOf(library);
  const callsBefore = commandsSent();
  const tookMs: number[] = [];
  let startedAt = performance.now();
  for (let time = 0; time < times; time++) {
    const release = await locks.acquire(key);
    await release();
    const endedAt = performance.now();
    tookMs.push(endedAt - startedAt);
    startedAt = endedAt;
  }
  return { typicalMs: median(tookMs), calls: commandsSent() - callsBefore };
}

/** Lets concurrent callers each lock a key of their own in a loop, and returns the totals. */
export async function cycleConcurrently(
  terms: CyclesTerms & { readonly callers: number },
): Promise<{ tookMs: number; cpuUs: number; calls: number }> {
  const { library, key, times, callers } = terms;
  const locks = await instanceOf(library);
  const cycle = locks.cycle ?? (async (own: string) => (await locks.acquire(own))());
  const caller = async (own: string): Promise<void> => {
    for (let time = 0; time < times; time++) await cycle(own);
  };
  const callsBefore = commandsSent();
  const cpuBefore = process.cpuUsage();
  const startedAt = performance.now();
  await Promise.all(Array.from({ length: callers }, (_, nth) => caller(`${key}:${nth}`)));
  const tookMs = performance.now() - startedAt;
  const { user, system } = process.cpuUsage(cpuBefore);
  return { tookMs, cpuUs: user + system, calls: commandsSent() - callsBefore };
}
