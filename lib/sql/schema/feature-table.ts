import { BackendError } from '../../spi/backend-error.js';
import type { SqlLink } from '../../spi/server-link.js';

/** Rejects if part of the schema is missing and `create` is false; otherwise creates it. */
export type SchemaCheck = (create: boolean) => Promise<unknown>;

/** A link that can recreate the tables and routines of a feature. */
export interface RecoveringLink extends SqlLink {
  /** Runs `check(true)` now and, if that succeeds, again whenever the schema has been dropped. */
  maintain?(name: string, check: SchemaCheck): Promise<void>;
}

/** A table of a feature beside the locks. */
export interface FeatureTable {
  /** What its name ends with. */
  readonly part: string;
  /**
   * What stands in the parentheses of `CREATE TABLE`. Releases share it: none of it is ever changed, and a new one of its
   * kind gets another name.
   */
  readonly columns: Readonly<Record<SqlLink['kind'], string>>;
}

/** What makes it, and does no harm where it is. */
export function tableText(name: string, { columns }: FeatureTable, kind: SqlLink['kind']): string {
  return `CREATE TABLE IF NOT EXISTS ${name} (${columns[kind]})`;
}

/** Something that a feature needs in the database. */
export interface RequiredObject {
  /** For people, as in `the table "public"."interlock_cell_v1"`. */
  readonly what: string;
  /** Makes it, and does no harm where it is. */
  readonly definition: string;
  /** Fails when it is missing. */
  probe(): Promise<unknown>;
}

/**
 * Makes a table that is missing, where that is allowed, and tries whether the user may work with it.
 *
 * @returns its full and quoted name
 * @throws BackendError that says what to do
 */
export async function provideTable(link: SqlLink, table: FeatureTable): Promise<string> {
  const name = link.nameOf(table.part);
  const query = (what: string, text: string): Promise<unknown> => link.ask({ what, text, values: [] });
  await provide(link, {
    what: `the table ${name}`,
    definition: tableText(name, table, link.kind),
    probe: () => query(`read the table ${name}`, `SELECT '' FROM ${name} WHERE FALSE`),
  });
  const what = `write to the table ${name}`;
  await query(what, `INSERT INTO ${name} SELECT * FROM ${name} WHERE FALSE`);
  await query(what, `DELETE FROM ${name} WHERE FALSE`);
  return name;
}

/**
 * Creates the object if it is missing, now and after it has been dropped, where that is allowed.
 *
 * @throws BackendError that says what to do
 */
export function provide(link: RecoveringLink, provided: RequiredObject): Promise<void> {
  if (!link.maintain) return createIfMissing(link, provided);
  return link.maintain(provided.what, (create) =>
    create ? createIfMissing(link, provided) : provided.probe(),
  );
}

async function createIfMissing(link: SqlLink, { what, definition, probe }: RequiredObject): Promise<void> {
  try {
    await probe();
  } catch (error) {
    if (!(error instanceof BackendError) || error.certainty === 'unknown') throw error;
    if (!link.creates)
      throw new BackendError(`${error.message} If it is missing, run this: ${definition}`, 'denied', {
        cause: error,
        code: error.code,
      });
    // of several who make it at the same time only one may succeed
    const failure = await link.ask({ what: `create ${what}`, text: definition, values: [] }).then(
      () => error,
      (reason: unknown) => reason,
    );
    await probe().catch(() => {
      throw failure;
    });
  }
}
