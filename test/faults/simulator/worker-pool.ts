import { fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import type { SimulationResult } from './simulation.js';

/** A seed whose simulation violated an invariant. */
export interface Failure {
  readonly seed: number;
  readonly problems: readonly string[];
}

/** The totals of many simulations. */
export interface Summary {
  readonly seeds: number;
  readonly failures: readonly Failure[];
  readonly acquired: number;
  readonly writes: number;
  /** Processor time, of all workers. */
  readonly cpuMs: number;
}

export interface RunOptions {
  readonly firstSeed: number;
  readonly seeds: number;
  /** The name of a mutant from mutants.ts. */
  readonly mutant?: string | undefined;
  /** Stops after this many failures. Default: unlimited. */
  readonly maxFailures?: number;
  readonly workers?: number;
  /** No batch starts after this time. */
  readonly forMs?: number;
  onProgress?: (summary: Summary) => void;
}

/** A range of seeds for one worker. */
export interface Batch {
  readonly firstSeed: number;
  readonly seeds: number;
}
export interface BatchResult {
  readonly failures: readonly Failure[];
  readonly acquired: number;
  readonly writes: number;
  readonly cpuMs: number;
}

/** Small, because a run can stop only between batches. */
const BATCH = 25;
const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const WORKER = fileURLToPath(new URL('worker.ts', import.meta.url));

/** Runs simulations in parallel child processes. */
export async function simulate(options: RunOptions): Promise<Summary> {
  const { seeds, firstSeed, workers = availableParallelism(), maxFailures = Infinity } = options;
  const endMs = performance.now() + (options.forMs ?? Infinity);
  const batchSize = Math.min(BATCH, Math.max(1, Math.ceil(seeds / workers)));
  const last = firstSeed + seeds;
  const failures: Failure[] = [];
  let [next, completed, acquired, writes, cpuMs] = [firstSeed, 0, 0, 0, 0];
  const summary = (): Summary => ({ seeds: completed, failures, acquired, writes, cpuMs });
  const nextBatch = (): Batch | undefined => {
    const isEnough = failures.length >= maxFailures || performance.now() >= endMs;
    if (next >= last || isEnough) return undefined;
    const batch = { firstSeed: next, seeds: Math.min(batchSize, last - next) };
    next += batch.seeds;
    return batch;
  };
  const gather = (batch: Batch, found: BatchResult): void => {
    completed += batch.seeds;
    acquired += found.acquired;
    writes += found.writes;
    cpuMs += found.cpuMs;
    failures.push(...found.failures);
    options.onProgress?.(summary());
  };
  const workerCount = Math.min(workers, Math.ceil(seeds / batchSize));
  await Promise.all(Array.from({ length: workerCount }, () => runWorker(nextBatch, gather, options.mutant)));
  failures.sort((one, other) => one.seed - other.seed);
  return summary();
}

/** One worker, from its first batch to its last. */
function runWorker(
  nextBatch: () => Batch | undefined,
  gather: (batch: Batch, found: BatchResult) => void,
  mutant: string | undefined,
): Promise<void> {
  const worker = fork(WORKER, mutant === undefined ? [] : [mutant], {
    cwd: ROOT,
    execArgv: ['--import', './scripts/ts.mjs'],
    env: { ...process.env, NODE_OPTIONS: '' },
  });
  return new Promise((resolve, reject) => {
    let batch = nextBatch();
    const sendBatch = (): void => {
      if (batch) worker.send(batch);
      else worker.disconnect();
    };
    worker.on('message', (found) => {
      if (batch) gather(batch, found as BatchResult);
      batch = nextBatch();
      sendBatch();
    });
    worker.on('error', reject);
    worker.on('exit', (code) => {
      if (code === 0) resolve();
      else
        reject(
          new Error(
            `a worker of the simulator ended with code ${code}; its seeds began at ${batch?.firstSeed}`,
          ),
        );
    });
    sendBatch();
  });
}

/** Formats a failure with the command that reproduces it. */
export function formatFailure({ seed, problems }: Failure): string {
  return [`seed ${seed}: npm run simulate -- --seed ${seed}`, ...problems.slice(0, 5)].join('\n    ');
}

export function failureOf(seed: number, { problems }: SimulationResult): Failure[] {
  return problems.length > 0 ? [{ seed, problems }] : [];
}
