/** Reports the table changes that a migration or a startup skipped, and retries those that this role may apply. */
import { Backoff, withJitter } from '../../common/time/backoff.js';
import type { Timer } from '../../common/time/clock.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { migrationCommand } from '../../storage/sql/schema/migration-command.js';
import { reportWarning } from '../shared/connection/connection-diagnostics.js';
import { namedIn, type PostgresNames } from './postgres-names.js';
import { effectOf, type TableChange } from './table-changes.js';

/** Each attempt briefly blocks the other users of the tables. */
const RETRY_DELAY = { initialMs: 5_000, maxMs: 600_000 };

/** Returns one clause per consequence, such as `the lock tables lack the trigger interlock_guards, so …`. */
export function describeChanges(changes: readonly TableChange[]): string {
  const clauses = [...new Set(changes.map(effectOf))].map((effect) => {
    const missing = changes.filter((change) => effectOf(change) === effect).map(({ what }) => what);
    return `${missing.join(' and ')}, so ${effect}`;
  });
  return `the lock tables lack ${clauses.join('; they also lack ')}`;
}

/** Returns the manual remedy for pending changes. */
export function migrationAdvice(
  names: Pick<PostgresNames, 'schema' | 'name'>,
  changes: readonly TableChange[],
): string {
  const command = migrationCommand({ kind: 'postgres', nameOf: (part) => namedIn(names, part) });
  const owner = changes.find(({ isOurs }) => !isOurs)?.owner;
  return `run the output of ${command}${owner === undefined ? '' : ` as their owner, "${owner}"`}`;
}

/** Warns once, and retries with exponential backoff until the changes are applied or the session closes. */
export class SkippedChanges {
  private readonly backoff = new Backoff(RETRY_DELAY);
  private timer: Timer | undefined;
  private isClosed = false;

  /** @param apply makes one attempt and returns the changes that remain; undefined with `create: false` */
  constructor(
    private readonly context: BackendContext,
    private readonly apply: (() => Promise<readonly TableChange[]>) | undefined,
  ) {}

  report(server: string, names: PostgresNames, changes: readonly TableChange[]): void {
    if (changes.length === 0) return;
    const remedy =
      this.apply && changes.every(({ isOurs }) => isOurs)
        ? 'The tables were busy, so this instance tries again in the background'
        : `To complete it, ${migrationAdvice(names, changes)}`;
    reportWarning(
      this.context,
      `The upgrade of ${server} is incomplete: ${describeChanges(changes)}. ${remedy}.`,
    );
    this.schedule(changes);
  }

  close(): void {
    this.isClosed = true;
    this.timer?.clear();
  }

  private schedule(changes: readonly TableChange[]): void {
    const { apply } = this;
    if (!apply || this.isClosed || !changes.some(({ isOurs }) => isOurs)) return;
    // A failed attempt changes nothing that the warning has not said.
    const retry = async (): Promise<void> => this.schedule(await apply().catch(() => changes));
    this.timer = this.context.clock.setTimer(() => void retry(), withJitter(this.backoff.nextMs()), true);
  }
}
