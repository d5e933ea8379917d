/** Derives the state of a log from its entries. */
import type { LogReducer } from '../job-log-store.js';
import type { ControlEntry } from './control-state.js';
import type { JobEntry } from './job-entry.js';
import type { OutputEntry } from './output-state.js';
import type { ReplicaEntry } from './replica-state.js';
import type { ChangeEntry } from './change-state.js';
import type { UnreportedEntry } from './unreported-state.js';

export type LogEntry = JobEntry | ReplicaEntry | OutputEntry | ControlEntry | ChangeEntry | UnreportedEntry;

export interface LogState {
  apply(atMs: number, entry: LogEntry): void;
  /** Discards the older half of what can grow. */
  shrink?(): void;
  readonly snapshot: string;
}

export type StateClass<S> = new (base: string | undefined) => S;

export function applyLines(state: LogState, lines: string): void {
  for (const line of lines.split('\n')) {
    const at = line.indexOf(' ');
    if (at > 0) state.apply(Number(line.slice(0, at)), JSON.parse(line.slice(at + 1)) as LogEntry);
  }
}

export function reducerOf(type: StateClass<LogState>): LogReducer {
  return {
    reduce: (base, tail) => {
      const state = new type(base);
      applyLines(state, tail);
      return state.snapshot;
    },
    shrink: (base) => {
      const state = new type(base);
      state.shrink?.();
      return state.snapshot;
    },
  };
}
