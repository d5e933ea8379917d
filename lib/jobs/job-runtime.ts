/** Wires together the job components of one lock service. */
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import { CronTicks } from './ticks/cron-ticks.js';
import { JobRegistry } from './registry/job-registry.js';
import { DuplicateRunDetector } from './ticks/duplicate-run-detector.js';
import { TickRunner } from './ticks/tick-runner.js';

const SHARED = Symbol.for('nestjs-interlock.jobs');
const shared = globalThis as { [SHARED]?: WeakMap<GuardRunner, JobRuntime> };
/** Global, so that a lock service has one runtime even if this package is loaded twice. */
const runtimes = (shared[SHARED] ??= new WeakMap());

/**
 * The state shared by all jobs of one lock service. Other loaded copies of this package use its members, and theirs, so
 * these names must stay stable.
 */
export class JobRuntime {
  /** Returns the application's provider instances, once they are known. */
  instances: () => Iterable<unknown> = () => [];
  readonly repeats: DuplicateRunDetector;
  readonly ticks: TickRunner;
  readonly times: CronTicks;
  readonly book: JobRegistry;

  constructor(runner: GuardRunner) {
    const times = new CronTicks(() => this.instances());
    this.times = times;
    this.repeats = new DuplicateRunDetector(runner.clock, times);
    this.book = new JobRegistry(runner, times);
    this.ticks = new TickRunner(runner, times, this.book);
    runner.work.objection = (call) => this.repeats.objection(call);
    runner.work.claimedRun = () => this.ticks.runAroundCaller;
    runner.work.account = (call, run) => this.book.account(call, run);
    runner.work.leftOut = (site, why) => this.book.leftOut(site, why);
  }
}

/** Returns the runner's job runtime, creating it on first use. */
export function jobRuntimeOf(runner: GuardRunner): JobRuntime {
  const runtime = runtimes.get(runner) ?? new JobRuntime(runner);
  runtimes.set(runner, runtime);
  return runtime;
}
