/**
 * Shares the jobs of a lock service with code that has only that service. Older releases find them in a global map and
 * through the hooks of its runner; whichever release runs the jobs fills in both.
 */
import type { JobHooks, SharedJobs } from '../nest/invocation/shared-jobs.js';
import { runnerOf } from './guard-runner.js';

interface JobDesk {
  readonly ticks: { run(call: never): Promise<unknown> };
  readonly book: { look(): Promise<void> };
}

const SHARED = Symbol.for('nestjs-interlock.jobs');
const shared = globalThis as { [SHARED]?: WeakMap<object, JobDesk> };
const desks = (shared[SHARED] ??= new WeakMap<object, JobDesk>());

export function shareJobs(locks: object, jobs: SharedJobs<never>, hooks: JobHooks): void {
  const runner = runnerOf(locks);
  if (!runner) return;
  desks.set(runner, { ticks: { run: (call) => jobs.runTick(call) }, book: { look: () => jobs.poll() } });
  Object.assign(runner.work, hooks);
}

/** Returns the jobs that any release has shared for the service. */
export function sharedJobsOf<Tick>(locks: object): SharedJobs<Tick> | undefined {
  const runner = runnerOf(locks);
  const desk = runner && desks.get(runner);
  return desk && { runTick: (call) => desk.ticks.run(call as never), poll: () => desk.book.look() };
}
