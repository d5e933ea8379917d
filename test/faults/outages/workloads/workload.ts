import type { LockEvent } from 'nestjs-interlock';
import type { Instance, ModuleParts, Role } from '../instance.js';
import type { Violation } from '../report.js';

/** The use of one feature through the public API. It feeds an oracle. */
export interface Workload {
  /** The modules and providers that an instance needs for it. */
  partsOf?(role: Role): ModuleParts | undefined;
  /** Called for each victim before the first cut. */
  prepare?(victim: Instance): Promise<void>;
  /** Uses the feature on one victim, and on the rival against it, until the run is stopped. */
  run(victim: Instance, rival: Instance): Promise<unknown>;
  /** Called at short intervals, outside any lock, so that the calls that it starts are not reentrant. */
  inspect?(rival: Instance): void;
  onEvent?(instance: Instance, event: LockEvent): void;
  /** Called with each warning or error that an instance logs. */
  onWarning?(line: string): void;
  /** The violations that remain unless the instances do more. Polled after the last cut. */
  outstanding?(rival: Instance): Violation[] | Promise<Violation[]>;
}
