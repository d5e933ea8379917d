/** Refuses, corrects or warns about valid patterns that may not mean what their author intended. */
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { WarnOnce } from '../../common/errors/warn-once.js';
import { withDaysOfCron } from './cron-days.js';
import { foreignReadingOf } from './foreign-patterns.js';

/** Whether {@link patternToStore} depends on the patterns that the job already has. */
export function isRefusedOrRewritten(pattern: string): boolean {
  return foreignReadingOf(pattern)?.isCertain === true || withDaysOfCron(pattern) !== pattern;
}

/**
 * Returns the pattern for the row of a stored job. One that the job already has stays as it is, so that a repeated call
 * neither fails nor moves its ticks.
 *
 * @throws LockConfigurationError if it is new, and can only be one of another scheduler
 */
export function patternToStore(job: string, pattern: string, current: readonly string[]): string {
  if (current.includes(pattern)) return pattern;
  const foreign = foreignReadingOf(pattern);
  if (!foreign?.isCertain) return withDaysOfCron(pattern);
  throw new LockConfigurationError(
    `The schedule ${show(pattern)} of ${job} would run at the wrong times. ${foreign.explanation}`,
  );
}

/** Undefined if the pattern has only one reading. */
export function foreignPatternWarning(job: string, pattern: string): string | undefined {
  const foreign = foreignReadingOf(pattern);
  return (
    foreign && `The schedule ${show(pattern)} of ${job} may run at the wrong times. ${foreign.explanation}`
  );
}

/** Logs each doubtful pattern once, however many jobs have it. */
export class PatternWarnings {
  private readonly warned = new WarnOnce('forget-oldest');

  constructor(private readonly warn: (message: string) => void) {}

  /** @param isInRow whether a stored job has the pattern in its row */
  check(job: string, pattern: string, isInRow = false): void {
    if (this.warned.isSuppressed(pattern)) return;
    const warning = foreignPatternWarning(job, pattern) ?? (isInRow ? daysWarning(job, pattern) : undefined);
    if (warning !== undefined && this.warned.markIfNew(pattern)) this.warn(warning);
  }
}

function daysWarning(job: string, pattern: string): string | undefined {
  const equivalent = withDaysOfCron(pattern);
  if (equivalent === pattern) return undefined;
  return `The schedule ${show(pattern)} of ${job} was stored by an earlier release, and is due on other days than under @Cron; schedule it with ${show(equivalent)} for the days of @Cron.`;
}
