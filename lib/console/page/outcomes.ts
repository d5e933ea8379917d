import type { RunRow } from '../state.js';

const FAILURES: ReadonlySet<string> = new Set(['failed', 'timed-out', 'died']);

const WORDS: Readonly<Record<string, string>> = {
  done: 'Succeeded',
  failed: 'Failed',
  running: 'Running',
  'timed-out': 'Timed out',
  died: 'Replica died',
  missed: 'Missed',
  skipped: 'Skipped',
};

export function hasFailed({ outcome }: RunRow): boolean {
  return FAILURES.has(outcome);
}

/** How a run is drawn; an outcome that this page does not know is one that ended. */
export function lookOf(run: RunRow): 'done' | 'failed' | 'missed' | 'skipped' | 'running' {
  if (hasFailed(run)) return 'failed';
  const { outcome } = run;
  return outcome === 'missed' || outcome === 'skipped' || outcome === 'running' ? outcome : 'done';
}

export function outcomeInWords({ outcome }: RunRow): string {
  return WORDS[outcome] ?? outcome;
}
