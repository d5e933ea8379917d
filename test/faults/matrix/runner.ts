import { CELLS, type Cell } from './cells.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { Company } from './company.js';
import type { Invariant, Letter } from './fault-table.js';
import { nowMs } from './monotonic.js';
import { patchesOf } from './mutants.js';
import { Resource } from './resource.js';
import { Stage, within, type Blame } from './stage.js';
import { Starvation } from './starvation.js';
import { judge } from './verdict.js';
import type { World } from './world.js';
import { WORLDS } from './worlds.js';

/** Cells mostly wait, so this many worlds of a kind are played in side by side. */
const LANES: Readonly<Partial<Record<Letter, number>>> = { M: 1, R: 2, S: 2, C: 2, P: 1, Y: 1 };
const START_TRIES = 3;
/** A run that takes longer hangs. */
const RUN_LIMIT_MS = 120_000;
/** What is never right, whether the table names it or not. */
const ALWAYS: readonly Invariant[] = ['I7', 'I9'];

const ACTOR = 'test/faults/matrix/actor-app';

export interface Order {
  readonly cells: readonly Cell[];
  /** Of each cell. */
  readonly runs: number;
  /** The number of the first run of each, by which cells with several variants choose. Default 0. */
  readonly first?: number;
  readonly seed: number;
  readonly library?: string;
  /** See mutants.ts. */
  readonly mutant?: string;
  /** Ends the whole when it says so. */
  readonly isEnough?: (run: Run) => boolean;
  readonly onRun?: (run: Run) => void;
}

/** One run of a cell, judged. */
export interface Run {
  readonly cell: Cell;
  readonly nth: number;
  readonly ms: number;
  readonly violations: readonly string[];
  readonly figures: ReadonlyMap<string, number>;
}

interface Task {
  readonly cell: Cell;
  readonly nth: number;
}

/** Plays cells, several worlds side by side, each used for one run after the other. */
export async function play(order: Order): Promise<Run[]> {
  await using resource = await Resource.start();
  // the others are not where a compiled program would look for them
  await using compiled = order.library === undefined ? await compiledActors(order.mutant) : undefined;
  const program = compiled ? [compiled.pathOf(ACTOR)] : ['--import', './scripts/ts.mjs', `${ACTOR}.ts`];
  const lanes: Lane[] = [];
  using starvation = new Starvation(() => lanes.flatMap((lane) => lane.pids()));
  const runs: Run[] = [];
  const letters = [...new Set(order.cells.map(({ letter }) => letter))];
  let isOver = false;
  const done = (run: Run): void => {
    runs.push(run);
    order.onRun?.(run);
    isOver ||= order.isEnough?.(run) === true;
  };
  await Promise.all(
    letters.flatMap((letter) => {
      const tasks = tasksOf(
        order.cells.filter((cell) => cell.letter === letter),
        order,
      );
      // one run is mostly enough to find what is searched for, and to start a world takes longer than to play in it
      const sideBySide = order.isEnough ? 1 : (LANES[letter] ?? 1);
      const count = Math.min(sideBySide, tasks.length);
      const next = (): Task | undefined => (isOver ? undefined : tasks.shift());
      return Array.from({ length: count }, (_, at) => {
        const lane = new Lane(`${letter}${at}`, letter, order, program, resource, starvation);
        lanes.push(lane);
        return lane.work(next, done);
      });
    }),
  );
  return runs.sort(
    (one, other) => CELLS.indexOf(one.cell) - CELLS.indexOf(other.cell) || one.nth - other.nth,
  );
}

/** The first run of each, then the second of each, and so on. */
function tasksOf(cells: readonly Cell[], { runs, first = 0 }: Order): Task[] {
  const tasks = cells.flatMap((cell) =>
    Array.from({ length: runs }, (_, nth) => ({ cell, nth: first + nth })),
  );
  return tasks.sort((one, other) => one.nth - other.nth);
}

function compiledActors(mutant: string | undefined): Promise<CompiledLibrary> {
  return CompiledLibrary.withPatches(mutant === undefined ? [] : patchesOf(mutant), ACTOR);
}

type Opened = readonly [World, Company];

/** One world and its actors. */
class Lane {
  private world: World | undefined;
  private company: Company | undefined;
  private stage: Stage | undefined;

  constructor(
    private readonly name: string,
    private readonly letter: Letter,
    private readonly order: Order,
    private readonly program: readonly string[],
    private readonly resource: Resource,
    private readonly starvation: Starvation,
  ) {}

  pids(): readonly number[] {
    const staff = this.stage?.everybody ?? [];
    return [...staff.map(({ pid }) => pid), ...(this.world?.pids() ?? [])];
  }

  async work(next: () => Task | undefined, done: (run: Run) => void): Promise<void> {
    try {
      for (let task = next(); task; task = next()) done(await this.run(task));
    } finally {
      await this.close();
    }
  }

  /** A world that does not start costs one run, not all of them. */
  private async run(task: Task): Promise<Run> {
    const startMs = nowMs();
    try {
      return await this.runIn(await this.open(), task, startMs);
    } catch (error) {
      await this.close();
      return { ...task, ms: nowMs() - startMs, violations: [unplayed(error)], figures: new Map() };
    }
  }

  private async runIn([world, company]: Opened, { cell, nth }: Task, startMs: number): Promise<Run> {
    const stem = `${cell.name}.${nth}`;
    const seed = seedOf(this.order.seed, cell, nth);
    const stage = new Stage(world, company, this.starvation, stem, nth, seed);
    const broken: string[] = [];
    const isPlayed = await within(
      RUN_LIMIT_MS,
      this.playOn(stage, cell).then(() => true),
    ).catch((error: unknown) => void broken.push(unplayed(error)));
    if (!isPlayed && broken.length === 0) broken.push(`took longer than ${RUN_LIMIT_MS} ms`);
    if (broken.length > 0 || cell.play.ruins) await this.close();
    const figures = stage.figures;
    const violations = [
      ...broken,
      ...counted(cell, stage.blames).map(({ invariant, text }) => `${invariant} ${text}`),
    ];
    return { cell, nth, ms: nowMs() - startMs, violations, figures };
  }

  private async playOn(stage: Stage, cell: Cell): Promise<void> {
    this.stage = stage;
    const looksForLeaks = cell.fault.holds.includes('I5');
    await stage.enter(cell.play.actors);
    if (cell.fault.holds.includes('I3')) await stage.beginSessions();
    if (looksForLeaks) await stage.countBefore();
    await cell.play.act(stage);
    await stage.goHome();
    await stage.world.heal();
    if (looksForLeaks) await stage.lookForLeaks();
    if (cell.fault.holds.includes('I9')) await stage.expectAllHealthy();
    await judge(stage, this.resource);
    await stage.leave();
    await stage.company.dismissExtras();
  }

  private async open(): Promise<Opened> {
    this.world ??= await startWorld(this.letter);
    const { world, name, resource, program, order } = this;
    this.company ??= new Company(world, name, resource.port, program, order.library);
    return [this.world, this.company];
  }

  private async close(): Promise<void> {
    const { world, company } = this;
    this.world = this.company = undefined;
    this.stage = undefined;
    await company?.stop();
    await world?.stop();
  }
}

/** All kinds of them start at once, and a busy machine may keep one from it. */
async function startWorld(letter: Letter): Promise<World> {
  const start = WORLDS[letter];
  if (!start) throw new Error(`There is no world ${letter}.`);
  for (let tries = 1; ; tries++) {
    try {
      return await start();
    } catch (error) {
      if (tries === START_TRIES) throw error;
    }
  }
}

function unplayed(error: unknown): string {
  return `could not be played: ${String((error as Error).stack ?? error)}`;
}

function counted({ fault }: Cell, blames: readonly Blame[]): Blame[] {
  return blames.filter(({ invariant }) => fault.holds.includes(invariant) || ALWAYS.includes(invariant));
}

function seedOf(seed: number, cell: Cell, nth: number): number {
  let hash = seed;
  for (const letter of `${cell.name}.${nth}`) hash = (Math.imul(hash, 31) + letter.charCodeAt(0)) | 0;
  return hash;
}
