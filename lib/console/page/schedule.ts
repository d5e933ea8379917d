import cronstrue from 'cronstrue';
import { took } from './words.js';

const INTERVAL = /^every (\d+) ms$/;

/** A schedule as people say it; undefined for a pattern that nobody understands. */
export function scheduleInWords(pattern: string): string | undefined {
  const [, everyMs] = INTERVAL.exec(pattern) ?? [];
  if (everyMs !== undefined) return `Every ${took(Number(everyMs))}`;
  if (pattern === 'once') return 'Once, after startup';
  try {
    return cronstrue.toString(pattern, { use24HourTimeFormat: true });
  } catch {
    return undefined;
  }
}
