import cronstrue from 'cronstrue';
import { duration } from './format.js';

const INTERVAL = /^every (\d+) ms$/;

/** Describes a schedule in English; undefined if the pattern cannot be parsed. */
export function describeSchedule(pattern: string): string | undefined {
  const [, everyMs] = INTERVAL.exec(pattern) ?? [];
  if (everyMs !== undefined) return `Every ${duration(Number(everyMs))}`;
  if (pattern === 'once') return 'Once, after startup';
  try {
    return cronstrue.toString(pattern, { use24HourTimeFormat: true });
  } catch {
    return undefined;
  }
}
