import { fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { sumBatchCounts, type BatchCounts } from './batches.js';

/** A seed whose simulation violated an invariant. */
export interface Failure {
  readonly seed: number;
  readonly redlock: boolean;
  readonly problems: readonly string[];
}

/** The totals of many simulations. */
export interface Summary {
  readonly seeds: number;
  readonly failures: readonly Failure[];
  readonly acquired: number;
  readonly writes: number;
  readonly batches: BatchCounts;
  /** Processor time, of all workers. */
  readonly cpuMs: number;
}

export interface RunOptions {
  readonly firstSeed: number;
  readonly seeds: number;
  /** Simulates Redlock instead of a single server. */
  readonly redlock?: boolean | undefined;
  /** The name of a mutant from mutants.ts. */
  readonly mutant?: string | undefined;
  /** Stops after this many failures. Default: unlimited. */
  readonly maxFailures?: number;
  readonly workers?: number;
  /** No range starts after this time. */
  readonly forMs?: number;
  onProgress?: (summary: Summary) => void;
}

/** A range of seeds for one worker. */
export interface SeedRange {
  readonly firstSeed: number;
  readonly seeds: number;
  readonly redlock: boolean;
}
export interface RangeResult {
  readonly failures: readonly Failure[];
  readonly acquired: number;
  readonly writes: number;
  readonly batches: BatchCounts;
  readonly cpuMs: number;
}

/** Small, because a run can stop only between ranges. */
const RANGE_SIZE = 25;
const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const WORKER = fileURLToPath(new URL('worker.ts', import.meta.url));

/** Runs simulations in parallel child processes. */
export async function simulate(options: RunOptions): Promise<Summary> {
  const {
    seeds,
    firstSeed,
    redlock = false,
    workers = availableParallelism(),
    maxFailures = Infinity,
  } = options;
  const endMs = performance.now() + (options.forMs ?? Infinity);
  const rangeSize = Math.min(RANGE_SIZE, Math.max(1, Math.ceil(seeds / workers)));
  const last = firstSeed + seeds;
  const failures: Failure[] = [];
  let [next, completed, acquired, writes, cpuMs] = [firstSeed, 0, 0, 0, 0];
  let batches = sumBatchCounts([]);
  const summary = (): Summary => ({ seeds: completed, failures, acquired, writes, batches, cpuMs });
  const nextRange = (): SeedRange | undefined => {
    const isEnough = failures.length >= maxFailures || performance.now() >= endMs;
    if (next >= last || isEnough) return undefined;
    const range = { firstSeed: next, seeds: Math.min(rangeSize, last - next), redlock };
    next += range.seeds;
    return range;
  };
  const gather = (range: SeedRange, found: RangeResult): void => {
    completed += range.seeds;
    acquired += found.acquired;
    writes += found.writes;
    batches = sumBatchCounts([batches, found.batches]);
    cpuMs += found.cpuMs;
    failures.push(...found.failures);
    options.onProgress?.(summary());
  };
  const workerCount = Math.min(workers, Math.ceil(seeds / rangeSize));
  await Promise.all(Array.from({ length: workerCount }, () => runWorker(nextRange, gather, options.mutant)));
  failures.sort((one, other) => one.seed - other.seed);
  return summary();
}

/** One worker, from its first range to its last. */
function runWorker(
  nextRange: () => SeedRange | undefined,
  gather: (range: SeedRange, found: RangeResult) => void,
  mutant: string | undefined,
): Promise<void> {
  const worker = fork(WORKER, mutant === undefined ? [] : [mutant], {
    cwd: ROOT,
    execArgv: ['--import', './scripts/ts.mjs'],
    env: { ...process.env, NODE_OPTIONS: '' },
  });
  return new Promise((resolve, reject) => {
    let range = nextRange();
    const sendRange = (): void => {
      if (range) worker.send(range);
      else worker.disconnect();
    };
    worker.on('message', (found) => {
      if (range) gather(range, found as RangeResult);
      range = nextRange();
      sendRange();
    });
    worker.on('error', reject);
    worker.on('exit', (code) => {
      if (code === 0) resolve();
      else
        reject(
          new Error(
            `a worker of the simulator ended with code ${code}; its seeds began at ${range?.firstSeed}`,
          ),
        );
    });
    sendRange();
  });
}

/** Formats a failure with the command that reproduces it. */
export function formatFailure({ seed, redlock, problems }: Failure): string {
  const command = `npm run simulate -- ${redlock ? '--redlock ' : ''}--seed ${seed}`;
  return [`seed ${seed}: ${command}`, ...problems.slice(0, 5)].join('\n    ');
}
