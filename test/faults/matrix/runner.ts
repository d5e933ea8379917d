import { CELLS, type Cell } from './cells.js';
import { isTimingFailure, timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { ServerStartError } from '../../support/servers/server-start-error.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { ActorPool } from './actor-pool.js';
import type { Fault, Letter } from './fault-table.js';
import { nowMs } from './monotonic.js';
import { patchesOf } from './mutants.js';
import { Resource } from './resource.js';
import { RunContext, within, type Violation } from './run-context.js';
import { StarvationMonitor } from './starvation-monitor.js';
import { checkInvariants, checkSafety } from './invariant-checker.js';
import type { Topology } from './topology.js';
import { TOPOLOGIES } from './topologies/index.js';

/** The number of concurrent topologies per backend. Runs mostly wait. */
const LANES: Readonly<Partial<Record<Letter, number>>> = { M: 1, R: 2, S: 2, C: 2, P: 1, Y: 1 };
/** Starting a topology takes longer than a run. */
const MIN_RUNS_PER_LANE = 8;
/** As many as most scenarios need. */
const WARM_ACTORS = 2;
const START_TRIES = 3;
/** A longer run is considered hung. */
const RUN_LIMIT_MS = 120_000;

const ACTOR = 'test/faults/matrix/actor-app';

export interface MatrixOptions {
  readonly cells: readonly Cell[];
  /** Runs per cell. */
  readonly runs: number;
  /** The number of the first run, which selects a scenario's variant. Default 0. */
  readonly first?: number;
  readonly seed: number;
  readonly library?: string;
  /** See mutants.ts. */
  readonly mutant?: string;
  /** Stops starting runs once it returns true. */
  readonly isEnough?: (run: Run) => boolean;
  readonly onRun?: (run: Run) => void;
}

/** The result of one run of a cell. */
export interface Run {
  readonly cell: Cell;
  readonly nth: number;
  readonly ms: number;
  readonly violations: readonly string[];
  /** The violations that load cannot explain: all but missed deadlines and servers that did not start. */
  readonly defects: readonly string[];
  readonly figures: ReadonlyMap<string, number>;
}

interface Task {
  readonly cell: Cell;
  readonly nth: number;
}

/** Runs the cells: topologies concurrently, and the runs on each topology sequentially. */
export async function runMatrix(options: MatrixOptions): Promise<Run[]> {
  await using resource = await Resource.start();
  // A compiled actor could not resolve the other libraries.
  await using compiled = options.library === undefined ? await compiledActors(options.mutant) : undefined;
  const program = compiled ? [compiled.pathOf(ACTOR)] : ['--import', './scripts/ts.mjs', `${ACTOR}.ts`];
  const lanes: Lane[] = [];
  using starvation = new StarvationMonitor(() => lanes.flatMap((lane) => lane.pids()));
  const runs: Run[] = [];
  const letters = [...new Set(options.cells.map(({ letter }) => letter))];
  let isOver = false;
  const done = (run: Run): void => {
    runs.push(run);
    options.onRun?.(run);
    isOver ||= options.isEnough?.(run) === true;
  };
  const work = letters.flatMap((letter) => {
    const tasks = tasksOf(
      options.cells.filter((cell) => cell.letter === letter),
      options,
    );
    // One run usually detects a mutant.
    const concurrency = options.isEnough ? 1 : (LANES[letter] ?? 1);
    const count = Math.min(concurrency, Math.ceil(tasks.length / MIN_RUNS_PER_LANE));
    const next = (): Task | undefined => (isOver ? undefined : tasks.shift());
    return Array.from({ length: count }, (_, at) => {
      const lane = new Lane(`${letter}${at}`, letter, options, program, resource, starvation);
      lanes.push(lane);
      return () => lane.work(next, done);
    });
  });
  // Starting servers and actors saturates the machine, which would starve the first runs of other lanes.
  await Promise.all(lanes.map((lane) => lane.warmUp()));
  await Promise.all(work.map((start) => start()));
  return runs.sort(
    (one, other) => CELLS.indexOf(one.cell) - CELLS.indexOf(other.cell) || one.nth - other.nth,
  );
}

/** The first run of each, then the second of each, and so on. */
function tasksOf(cells: readonly Cell[], { runs, first = 0 }: MatrixOptions): Task[] {
  const tasks = cells.flatMap((cell) =>
    Array.from({ length: runs }, (_, nth) => ({ cell, nth: first + nth })),
  );
  return tasks.sort((one, other) => one.nth - other.nth);
}

function compiledActors(mutant: string | undefined): Promise<CompiledLibrary> {
  return CompiledLibrary.withPatches(mutant === undefined ? [] : patchesOf(mutant), ACTOR);
}

type Opened = readonly [Topology, ActorPool];

/** Runs tasks sequentially on one topology and its actors. */
class Lane {
  private topology: Topology | undefined;
  private pool: ActorPool | undefined;
  private ctx: RunContext | undefined;
  private startFailure: { readonly error: unknown } | undefined;

  constructor(
    private readonly name: string,
    private readonly letter: Letter,
    private readonly options: MatrixOptions,
    private readonly program: readonly string[],
    private readonly resource: Resource,
    private readonly starvation: StarvationMonitor,
  ) {}

  pids(): readonly number[] {
    const actors = this.ctx?.allActors ?? [];
    return [...actors.map(({ pid }) => pid), ...(this.topology?.pids() ?? [])];
  }

  /** Starts the topology and its first actors. A failure is reported by the first run. */
  async warmUp(): Promise<void> {
    try {
      const [, pool] = await this.open();
      await pool.select(WARM_ACTORS);
    } catch (error) {
      this.startFailure = { error };
    }
  }

  async work(next: () => Task | undefined, done: (run: Run) => void): Promise<void> {
    try {
      for (let task = next(); task; task = next()) done(await this.run(task));
    } finally {
      await this.close();
    }
  }

  /** A topology that fails to start fails only this run. */
  private async run(task: Task): Promise<Run> {
    const startMs = nowMs();
    const { startFailure } = this;
    this.startFailure = undefined;
    try {
      if (startFailure) throw startFailure.error;
      return await this.runIn(await this.open(), task, startMs);
    } catch (error) {
      await this.close();
      return { ...task, ms: nowMs() - startMs, ...verdictOf([error], []), figures: new Map() };
    }
  }

  private async runIn([topology, pool]: Opened, { cell, nth }: Task, startMs: number): Promise<Run> {
    const stem = `${cell.name}.${nth}`;
    const seed = seedOf(this.options.seed, cell, nth);
    const ctx = new RunContext(topology, pool, this.starvation, stem, nth, seed);
    const errors: unknown[] = [];
    const { limitMs = RUN_LIMIT_MS } = cell.scenario;
    const isFinished = await within(
      limitMs,
      this.runScenario(ctx, cell).then(() => true),
    ).catch((error: unknown) => void errors.push(error));
    if (!isFinished && errors.length === 0)
      errors.push(timingFailure(new Error(`took longer than ${limitMs} ms`)));
    if (errors.length > 0) await checkSafety(ctx, this.resource);
    if (errors.length > 0 || cell.scenario.discardsTopology) await this.close();
    const verdict = verdictOf(errors, counted(cell.fault, ctx.violations));
    return { cell, nth, ms: nowMs() - startMs, ...verdict, figures: ctx.figures };
  }

  private async runScenario(ctx: RunContext, cell: Cell): Promise<void> {
    this.ctx = ctx;
    const looksForLeaks = cell.fault.deadlines.includes('I5');
    await ctx.attachActors(cell.scenario.actors);
    if (cell.fault.deadlines.includes('I3')) await ctx.beginSessions();
    if (looksForLeaks) await ctx.countBefore();
    await cell.scenario.run(ctx);
    await ctx.releaseAll();
    await ctx.topology.heal();
    if (looksForLeaks) await ctx.checkLeaks();
    if (cell.fault.deadlines.includes('I9')) await ctx.expectAllHealthy();
    await checkInvariants(ctx, this.resource);
    await ctx.detachActors();
    await ctx.pool.stopExtras();
  }

  private async open(): Promise<Opened> {
    this.topology ??= await startTopology(this.letter);
    const { topology, name, resource, program, options } = this;
    this.pool ??= new ActorPool(topology, name, resource.port, program, options.library);
    return [this.topology, this.pool];
  }

  private async close(): Promise<void> {
    const { topology, pool } = this;
    this.topology = this.pool = undefined;
    this.ctx = undefined;
    await pool?.stop();
    await topology?.stop();
  }
}

/** Retries, because all topologies start at once and may overload the machine. */
async function startTopology(letter: Letter): Promise<Topology> {
  const start = TOPOLOGIES[letter];
  if (!start) throw new Error(`There is no topology ${letter}.`);
  for (let tries = 1; ; tries++) {
    try {
      return await start();
    } catch (error) {
      if (tries === START_TRIES) throw error;
    }
  }
}

/** @param errors the errors that ended the run early */
export function verdictOf(
  errors: readonly unknown[],
  violations: readonly Violation[],
): Pick<Run, 'violations' | 'defects'> {
  const unexplained = errors.filter(
    (error) => !(error instanceof ServerStartError || isTimingFailure(error)),
  );
  return {
    violations: [...errors.map(describeFailure), ...violations.map(describeViolation)],
    defects: [
      ...unexplained.map(describeFailure),
      ...violations.filter(({ isLate }) => !isLate).map(describeViolation),
    ],
  };
}

function describeViolation({ invariant, text }: Violation): string {
  return `${invariant} ${text}`;
}

function describeFailure(error: unknown): string {
  return `could not be run: ${String((error as Error).stack ?? error)}`;
}

/** A wrong result counts in every fault. A missed deadline counts unless the fault itself may cause the delay. */
export function counted({ deadlines }: Fault, violations: readonly Violation[]): Violation[] {
  return violations.filter(({ invariant, isLate }) => !isLate || deadlines.includes(invariant));
}

function seedOf(seed: number, cell: Cell, nth: number): number {
  let hash = seed;
  for (const letter of `${cell.name}.${nth}`) hash = (Math.imul(hash, 31) + letter.charCodeAt(0)) | 0;
  return hash;
}
