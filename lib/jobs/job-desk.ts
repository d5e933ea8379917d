import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import { CronTicks } from './cron-ticks.js';
import { JobBook } from './job-book.js';
import { Repeats } from './repeats.js';
import { TickRunner } from './tick-runner.js';

const SHARED = Symbol.for('nestjs-interlock.jobs');
const shared = globalThis as { [SHARED]?: WeakMap<GuardRunner, JobDesk> };
/** One for each lock service, though this package may be loaded twice. */
const desks = (shared[SHARED] ??= new WeakMap());

/** What the jobs under the locks of one service have in common. */
export class JobDesk {
  /** Everything that the application is made of, once that is known. */
  instances: () => Iterable<unknown> = () => [];
  readonly repeats: Repeats;
  readonly ticks: TickRunner;
  readonly times: CronTicks;
  readonly book: JobBook;

  constructor(runner: GuardRunner) {
    const times = new CronTicks(() => this.instances());
    this.times = times;
    this.repeats = new Repeats(runner.clock, times);
    this.book = new JobBook(runner, times);
    this.ticks = new TickRunner(runner, times, this.book);
    runner.work.objection = (call) => this.repeats.objection(call);
    runner.work.claimedRun = () => this.ticks.runAroundCaller;
    runner.work.account = (call, run) => this.book.account(call, run);
    runner.work.leftOut = (site, why) => this.book.leftOut(site, why);
  }
}

/** The jobs under the locks of that runner. */
export function jobDeskOf(runner: GuardRunner): JobDesk {
  const desk = desks.get(runner) ?? new JobDesk(runner);
  desks.set(runner, desk);
  return desk;
}
