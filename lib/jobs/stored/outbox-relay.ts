/**
 * Applies the changes that users' transactions have committed to the outbox.
 *
 * A transaction cannot write the row of a job itself: it would hold the row's lock until it ends, and so stall every
 * batch of workers that includes the row. It inserts a change instead, which blocks nobody. Every read reports whether
 * committed changes are waiting, and its caller applies them and reads again. A change therefore takes effect with the
 * commit for all readers, also if the committing process has died.
 */
import { Batcher } from '../../common/async/batcher.js';
import { errorMessage, LockUnavailableError, quote } from '../../common/errors/errors.js';
import { pause } from '../../common/time/timeouts.js';
import type { ServerAccess } from '../../core/server/server-access.js';
import type { CronTicks } from '../schedule/cron-ticks.js';
import { rowAfter, type JobChange } from './job-change.js';
import type {
  OutboxEntry,
  OutboxWrite,
  ScheduleOutbox,
  ScheduleRow,
  ScheduleStore,
} from './schedule-store.js';

/** Keeps a request with the largest rows within MariaDB's packet limit. */
const PAGE_SIZE = 50;
/** A pass gives up after this many consecutive write conflicts over the same entry. */
const MAX_CONFLICTS = 100;
const MAX_JITTER_MS = 10;
const WHAT = 'apply the committed changes to stored jobs';
const ROUTE = { lane: 'stored jobs' } as const;

/** Observes the rows that a process writes. */
export interface RowListener {
  /** Called with each row that it has written for a committed change. */
  readonly onRelayed: (row: ScheduleRow, nowMs: number) => void;
  /** Awaited after any write that has replaced or deleted a row. */
  readonly onReplaced: (before: ScheduleRow, row: ScheduleRow | undefined) => Promise<void>;
}

export interface RelayHost extends RowListener {
  readonly access: ServerAccess;
  readonly times: CronTicks;
  readonly warn: (message: string) => void;
}

/** The write for all changes to one job. */
interface PlannedWrite extends OutboxWrite {
  /** Logged if the write succeeds. */
  readonly warnings: readonly string[];
}

/**
 * Moves changes from the outbox into the rows of their jobs. Any number of processes may do so at once: a row is
 * written only together with the deletion of its outbox entries, so no change is applied twice.
 */
export class OutboxRelay {
  /** Combines concurrent callers of `applyCommitted` into shared passes over the outbox. */
  private readonly passes = new Batcher<undefined, undefined>({
    send: async (callers) => {
      await this.applyPages();
      return callers;
    },
  });

  constructor(
    private readonly host: RelayHost,
    private readonly store: ScheduleStore,
    private readonly outbox: ScheduleOutbox,
  ) {}

  /**
   * Resolves when every change that was committed before this call has been applied, by whichever process.
   *
   * @throws LockUnavailableError
   */
  applyCommitted(): Promise<void> {
    return this.passes.add(undefined);
  }

  /** Applies the outbox page by page. A page with a write conflict is read and tried again. */
  private async applyPages(): Promise<void> {
    const { access } = this.host;
    // Entries that are inserted after the first page has been handled are left to the next pass. Otherwise a steady
    // stream of changes would keep this one from ending.
    let untilMs = Infinity;
    let previous: OutboxEntry | undefined;
    for (let conflicts = 0; conflicts < MAX_CONFLICTS;) {
      const page = await access.ask(WHAT, () => this.outbox.read(PAGE_SIZE), ROUTE);
      const [first] = page;
      if (!first || first.insertedMs > untilMs) return;
      const { nowMs, isComplete } = await this.applyPage(page);
      if (isComplete && page.length < PAGE_SIZE) return;
      if (!isComplete) await pause(access.settings.clock, Math.random() * MAX_JITTER_MS);
      untilMs = Math.min(untilMs, nowMs);
      conflicts = first.id === previous?.id ? conflicts + 1 : 0;
      previous = first;
    }
    throw new LockUnavailableError(`Could not ${WHAT}: a job is being changed too often; try again.`);
  }

  /** Applies one page, with one write per job. `isComplete` is false if a write has lost a conflict. */
  private async applyPage(page: readonly OutboxEntry[]): Promise<{ nowMs: number; isComplete: boolean }> {
    const { access, warn, onRelayed, onReplaced } = this.host;
    const entries = new Map<string, OutboxEntry[]>();
    for (const entry of page) entries.set(entry.job, [...(entries.get(entry.job) ?? []), entry]);
    const { nowMs, rows } = await access.ask(WHAT, () => this.store.read([...entries.keys()]), ROUTE);
    const current = new Map(rows.map((row) => [row.name, row]));
    const writes = [...entries].map(([name, own]) => this.plan(name, current.get(name), own, nowMs));
    const results = await access.ask(WHAT, () => this.outbox.apply(writes), ROUTE);
    for (const { name, row, warnings } of writes.filter((_, index) => results[index])) {
      const before = current.get(name);
      if (row) onRelayed(row, nowMs);
      if (before) await onReplaced(before, row);
      for (const warning of warnings) warn(warning);
    }
    return { nowMs, isComplete: results.every(Boolean) };
  }

  /**
   * Computes a job's row after its outbox entries. A change that cannot be applied is dropped with a warning, because
   * it would otherwise block all later ones.
   */
  private plan(
    name: string,
    before: ScheduleRow | undefined,
    entries: readonly OutboxEntry[],
    nowMs: number,
  ): PlannedWrite {
    const warnings: string[] = [];
    let row = before;
    for (const { text } of entries) {
      let change: JobChange | undefined;
      try {
        change = JSON.parse(text) as JobChange;
        row = rowAfter(row, change, nowMs, this.host.times);
      } catch (error) {
        // the parser's message would quote the job's data
        const why = error instanceof SyntaxError ? 'its stored form is unreadable' : errorMessage(error);
        warnings.push(
          `A committed ${change?.type ?? 'change'} of the job ${quote(name)} had no effect: ${why}.`,
        );
      }
    }
    return { name, expected: before?.version, row, warnings, entries: entries.map(({ id }) => id) };
  }
}
