import { createHook } from 'node:async_hooks';
import { Session } from 'node:inspector/promises';

/** With the warm-up, this stays below the 1,000 calls after which the library samples call sites by time. */
const CALLS = 400;
const LIBRARY = new URL('../../../lib/', import.meta.url).href;
/** These run whenever the last fencing token is too old, which under load is on every call. */
const LOAD_DEPENDENT = /\/(?:fence-clock\.ts record|redis-connection\.ts recordClockFence)$/;

export interface CallCost {
  /** The distinct functions of the library that run. */
  readonly functions: number;
  /** The promises that the whole process creates, including those of the driver and the caller. */
  readonly promises: number;
  readonly functionsByFile: Readonly<Record<string, readonly string[]>>;
}

/** Counts the work of a typical call. It leaves out occasional work such as timers, so machine load has no effect. */
export class CostMeter {
  private constructor(private readonly session: Session) {}

  /** Call before the library is loaded, because V8 counts reliably only in functions that it compiles afterwards. */
  static async start(): Promise<CostMeter> {
    const session = new Session();
    session.connect();
    await session.post('Profiler.enable');
    await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
    return new CostMeter(session);
  }

  async measure(call: () => Promise<unknown>): Promise<CallCost> {
    for (let nth = 0; nth < CALLS; nth++) await call();
    // discards the counts of the warm-up
    await this.takeFunctions();
    const promises = await medianPromisesOf(call);
    const functionsByFile = await this.takeFunctions();
    return { functions: Object.values(functionsByFile).flat().length, promises, functionsByFile };
  }

  /** Returns the functions that ran at least once per two calls, and resets the counts. */
  private async takeFunctions(): Promise<Record<string, string[]>> {
    const { result } = await this.session.post('Profiler.takePreciseCoverage');
    const byFile: Record<string, string[]> = {};
    for (const { url, functions } of result.toSorted((a, b) => a.url.localeCompare(b.url))) {
      if (!url.startsWith(LIBRARY)) continue;
      const names = functions
        .filter(({ ranges }) => (ranges[0]?.count ?? 0) >= CALLS / 2)
        .filter(({ functionName }) => !LOAD_DEPENDENT.test(`${url} ${functionName}`))
        .map(({ functionName }) => functionName || '(anonymous)');
      if (names.length > 0) byFile[url.slice(LIBRARY.length)] = names;
    }
    return byFile;
  }
}

async function medianPromisesOf(call: () => Promise<unknown>): Promise<number> {
  let created = 0;
  const hook = createHook({
    init(_id, type) {
      if (type === 'PROMISE') created++;
    },
  }).enable();
  const counts: number[] = [];
  while (counts.length < CALLS) {
    created = 0;
    await call();
    counts.push(created);
  }
  hook.disable();
  return counts.toSorted((a, b) => a - b)[CALLS / 2] ?? NaN;
}
