/** Creates and calls the stored routines of queues. */
import { DIALECTS, type SqlDialect, type SqlKind } from '../../../storage/sql/dialect.js';
import { placeholders, preparedName } from '../../../storage/sql/statements.js';
import { provide, provideTable, type FallbackLink } from '../../../storage/sql/schema/feature-table.js';
import { migrationCommand } from '../../../storage/sql/schema/migration-command.js';
import { mayLackSchema, TRANSIENT_REFUSALS } from '../../../storage/sql/rejection-reasons.js';
import { BackendError } from '../../../spi/backend-error.js';
import { LockConfigurationError } from '../../../common/errors/errors.js';
import {
  entryRoutines,
  queueRoutineGroups,
  VERSION,
  type EntryKind,
  type EntryRoutine,
  type RoutineVersion,
} from '../../../storage/sql/schema/queues/definitions.js';
import { MESSAGES, NOTES, OUTBOX, QUEUES } from '../../../storage/sql/schema/queues/tables.js';
import { serverMessageIn } from '../../../spi/renamed-members.js';

export type RoutineValue = string | number;

type OlderVersion = Exclude<RoutineVersion, typeof VERSION>;

/** The consequences of falling back to each older version. */
const LIMITATIONS: Readonly<Record<OlderVersion, string>> = {
  4: 'without QueueService.reject',
  3: 'without QueueService.reject, with more work beside long transactions, slower renewals, and transactional pushes that can be delayed or overtaken',
  2: 'in smaller and slower batches, without prefetching or QueueService.reject, and on PostgreSQL with commits that delay one another',
  1: 'without transactional pushes, prefetching, QueueService.reject, retry or deletion of single dead letters, size limits on received batches, and the corrections to ordering and expiry',
};

/** The statement that calls a routine with these leading placeholders and then the JSON document. */
const CALLS: Readonly<Record<SqlKind, (sql: SqlDialect, routine: EntryRoutine) => string>> = {
  postgres: (sql, { name, arity }) => `SELECT ${name}(${placeholders(sql, arity + 1)})`,
  mysql: (sql, { name, arity }) =>
    `CALL ${name}(${placeholders(sql, arity)}, CONVERT(FROM_BASE64(?) USING utf8mb4))`,
};

interface PreparedCall {
  readonly text: string;
  readonly name: string;
  readonly arity: number;
}

/** Falls back to the routines of an older release if the current ones are missing and cannot be created. */
export class QueueRoutines {
  private readonly sql: SqlDialect;
  private calls: Readonly<Record<EntryKind, PreparedCall>>;
  private fallback: { readonly version: OlderVersion; readonly serverMessage: string } | undefined;

  constructor(private readonly link: FallbackLink) {
    this.sql = DIALECTS[link.kind];
    this.calls = this.callsOf(VERSION);
  }

  get version(): RoutineVersion {
    return this.fallback?.version ?? VERSION;
  }

  /** Whether the schema has the outbox and the operations on single dead letters, which version 1 lacks. */
  get isComplete(): boolean {
    return this.version > 1;
  }

  get warning(): string | undefined {
    if (!this.fallback) return undefined;
    const { version, serverMessage } = this.fallback;
    return `The queue schema is outdated, so queues work as in an earlier release: ${LIMITATIONS[version]}. The database reported: ${serverMessage}. ${this.upgradeAdvice}`;
  }

  /** @throws LockConfigurationError if the database has only the version 1 routines */
  requireComplete(what: string): void {
    this.requireVersion(2, what);
  }

  /** @throws LockConfigurationError if the database has only older routines */
  requireVersion(version: RoutineVersion, what: string): void {
    if (this.version >= version) return;
    throw new LockConfigurationError(
      `Could not ${what}: the queue schema is outdated. ${this.upgradeAdvice}`,
    );
  }

  /**
   * Creates missing objects, if allowed.
   *
   * @throws BackendError with a remedy
   */
  async open(): Promise<void> {
    const { link } = this;
    try {
      for (const table of [QUEUES, MESSAGES, NOTES]) await provideTable(link, table);
      await this.provideCurrent().catch((error: unknown) => this.useOlderVersion(error));
    } catch (error) {
      if (!(error instanceof BackendError) || error.isFinal) throw error;
      const cause = error.cause instanceof BackendError ? error.cause : error;
      const { message } = cause;
      // The server is unreachable, still starting or offline.
      const { starting, offline } = TRANSIENT_REFUSALS;
      if (serverMessageIn(cause) === undefined || [starting, offline].some((text) => message.includes(text)))
        throw new BackendError(message, 'unknown', { cause });
      if (link.creates) throw error;
      const advice = ` If a table or routine is missing, run the output of ${migrationCommand(link)}.`;
      throw new BackendError(`${message}${mayLackSchema(cause) ? advice : ''}`, 'denied', { cause });
    }
  }

  /** Returns the routine's result rows. */
  call(
    kind: EntryKind,
    what: string,
    args: readonly RoutineValue[],
    rows: readonly (readonly RoutineValue[])[],
  ): Promise<readonly string[]> {
    const { text, name, arity } = this.calls[kind];
    return this.link.ask({ what, text, name, values: [...args.slice(0, arity), this.documentOf(rows)] });
  }

  /** Encodes rows as one parameter. */
  documentOf(rows: readonly (readonly RoutineValue[])[]): string {
    return this.sql.encodeJson(JSON.stringify(rows));
  }

  private async provideCurrent(): Promise<void> {
    const { link } = this;
    await provideTable(link, OUTBOX);
    for (const group of queueRoutineGroups(link)) {
      const { name, definition } = group;
      await provide(link, { what: `the routine ${name}`, definition, probe: () => this.probe(group) });
    }
  }

  /** Lets an application start that may not change its schema. Rethrows `error` if no older version exists either. */
  private async useOlderVersion(error: unknown): Promise<void> {
    if (!(error instanceof BackendError)) throw error;
    const serverMessage = schemaProblemOf(error.cause instanceof BackendError ? error.cause : error);
    if (serverMessage === undefined) throw error;
    for (const version of [4, 3, 2, 1] as const) {
      if (!(await this.isUsable(version))) continue;
      await this.link.checkOlderRoutines?.();
      this.calls = this.callsOf(version);
      this.fallback = { version, serverMessage };
      return;
    }
    throw error;
  }

  private async isUsable(version: OlderVersion): Promise<boolean> {
    const outbox = this.link.nameOf(OUTBOX.part);
    try {
      for (const routine of Object.values(entryRoutines(this.link, version))) await this.probe(routine);
      if (version > 1) await this.probe({ name: outbox, probeSql: `SELECT '' FROM ${outbox} WHERE FALSE` });
      return true;
    } catch (error) {
      if (error instanceof BackendError && schemaProblemOf(error) !== undefined) return false;
      throw error;
    }
  }

  private probe({ name, probeSql }: Omit<EntryRoutine, 'arity'>): Promise<unknown> {
    return this.link.ask({ what: `use ${name}`, text: probeSql, values: [] });
  }

  private callsOf(version: RoutineVersion): Readonly<Record<EntryKind, PreparedCall>> {
    const prepare = (routine: EntryRoutine): PreparedCall => {
      const text = CALLS[this.sql.kind](this.sql, routine);
      return { text, name: preparedName('queue', text), arity: routine.arity };
    };
    const { push, step } = entryRoutines(this.link, version);
    return { push: prepare(push), step: prepare(step) };
  }

  private get upgradeAdvice(): string {
    return `Run the output of ${migrationCommand(this.link)}, grant access to the new objects and restart.`;
  }
}

/** The server's message, unless the failure is transient and so says nothing about the schema. */
function schemaProblemOf(failure: BackendError): string | undefined {
  const isTransient = Object.values(TRANSIENT_REFUSALS).some((text) => failure.message.includes(text));
  return failure.certainty === 'unknown' || isTransient ? undefined : serverMessageIn(failure);
}
