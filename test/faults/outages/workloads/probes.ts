import type { Instance } from '../instance.js';
import type { RunContext } from '../run-context.js';

/** The rival's repeated attempts on a key that must not be available. */
export interface Probe {
  /** The time until the next attempt; undefined ends the probe. */
  nextDelayMs(): number | undefined;
  attempt(rival: Instance): Promise<void>;
}

/** Runs the probes of a workload, with one attempt of each at a time. */
export class Probes {
  private readonly dueMs = new Map<Probe, number>();

  constructor(private readonly context: RunContext) {}

  add(probe: Probe, delayMs: number): void {
    this.dueMs.set(probe, this.context.report.now() + delayMs);
  }

  startDue(rival: Instance): void {
    const { report, isRunning } = this.context;
    const nowMs = report.now();
    for (const [probe, dueMs] of this.dueMs) {
      if (nowMs < dueMs) continue;
      this.dueMs.delete(probe);
      if (!isRunning || probe.nextDelayMs() === undefined) continue;
      report.counts.probes++;
      void probe.attempt(rival).then(() => {
        const delayMs = probe.nextDelayMs();
        if (delayMs !== undefined) this.add(probe, delayMs);
      });
    }
  }
}
