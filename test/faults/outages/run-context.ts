import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockTimeoutError, LockUnavailableError } from 'nestjs-interlock';
import { Choices } from './choices.js';
import type { Features } from './deployments.js';
import type { Instance } from './instance.js';
import { DeadlineOracle } from './oracles/deadline-oracle.js';
import { LossOracle } from './oracles/loss-oracle.js';
import type { Report } from './report.js';

/** The state that the cuts and the workloads of one run share. */
export class RunContext {
  readonly deadlines: DeadlineOracle;
  readonly losses: LossOracle;
  private readonly end = new AbortController();

  constructor(
    private readonly seed: number,
    readonly features: Features,
    readonly report: Report,
  ) {
    this.deadlines = new DeadlineOracle(report);
    this.losses = new LossOracle(report);
    setMaxListeners(0, this.end.signal);
  }

  get isRunning(): boolean {
    return !this.end.signal.aborted;
  }

  /** Ends the cuts, the holds and the loops of the workloads. */
  stop(): void {
    this.end.abort();
  }

  choices(loop: string): Choices {
    return new Choices(this.seed, loop);
  }

  /** Sleeps at most until the run is stopped. Resolves with whether it is still running. */
  pause(ms: number): Promise<boolean> {
    return sleep(ms, true, { signal: this.end.signal }).catch(() => false);
  }

  /** Records the error of a call. Only a busy key, an outage and the caller's own signal may cause one. */
  failed(instance: Instance, subject: string, error: unknown): void {
    const { report } = this;
    report.note(subject, `${instance.name} failed: ${String(error)}`);
    if (error instanceof LockUnavailableError) {
      if (instance.isRival) report.rivalTimedOut(error.message);
    } else if (!(
      error instanceof LockTimeoutError ||
      (error instanceof Error && error.name === 'TimeoutError')
    )) {
      report.violate('unexpected-error', subject, `on ${instance.name}: ${stackOf(error)}`);
    }
  }
}

export function stackOf(error: unknown): string {
  return (error instanceof Error && error.stack) || String(error);
}
