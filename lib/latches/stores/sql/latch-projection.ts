import type { SqlDialect } from '../../../storage/sql/dialect.js';
import type { Bind } from '../../../storage/sql/statements.js';
import type { LatchMembers } from '../documents/atomic-document-store.js';

type MemberSet = keyof LatchMembers;
type Sets = Record<MemberSet, Record<string, number>>;

const PARTS = '"parts":{';
const CALLS = '"calls":{';
const AFTER_SETS = ',"ears":{';

/**
 * Reads and writes a latch document without transferring its two growing sets, so that each count costs the client
 * the same however many came before. The database searches the stored JSON and splices new members into it.
 *
 * Stored latches have their sets in the document, so moving the sets to rows of their own would need a migration.
 * Every stored document has `parts`, `calls` and `ears` in that order, and members contain no quotes or braces.
 *
 * An instance serves one read and the write that follows it.
 */
export class LatchProjection {
  /** Substrings to look for: each requested member, and each set in its empty form. */
  private readonly needles: readonly string[];
  private found: ReadonlySet<string> = new Set();

  constructor(
    private readonly members: LatchMembers,
    private readonly sql: SqlDialect,
  ) {
    this.needles = [`${PARTS}}`, `${CALLS}}`, ...[...members.parts, ...members.calls].map(needleOf)];
  }

  /** SQL over the column `state` that returns a digit per needle, then the document with empty sets. */
  select(bind: Bind): string {
    const digits = this.needles.map(
      (needle) => `CASE WHEN POSITION(${bind(needle)} IN state) > 0 THEN '1' ELSE '0' END`,
    );
    return this.sql.concat([
      ...digits,
      this.sql.before('state', bind(PARTS)),
      bind(`${PARTS}},${CALLS}}${AFTER_SETS}`),
      this.sql.after('state', bind(AFTER_SETS)),
    ]);
  }

  /** Parses the result of {@link select} into a document whose sets hold only the requested members. */
  parse(text: string): object {
    this.found = new Set(this.needles.filter((_, index) => text[index] === '1'));
    const latch = JSON.parse(text.slice(this.needles.length)) as Sets;
    for (const set of ['parts', 'calls'] as const)
      for (const member of this.members[set]) if (this.found.has(needleOf(member))) latch[set][member] = 1;
    return latch;
  }

  /** SQL for the complete new document, given the JSON of the parsed document after it was changed. */
  merge(json: string, bind: Bind): string {
    const latch = JSON.parse(json) as Sets;
    const head = bind(json.slice(0, json.indexOf(PARTS)) + this.withAdditions(PARTS, latch.parts));
    const storedSets = this.sql.after(this.sql.before('state', bind(AFTER_SETS)), bind(PARTS));
    const sets = `REPLACE(${storedSets}, ${bind(CALLS)}, ${bind(this.withAdditions(CALLS, latch.calls))})`;
    return this.sql.concat([head, sets, bind(json.slice(json.indexOf(AFTER_SETS)))]);
  }

  /** The opening of a set and its new members, ready to be followed by the stored ones. */
  private withAdditions(opening: string, set: Sets[MemberSet]): string {
    const added = Object.entries(set)
      .filter(([member]) => !this.found.has(needleOf(member)))
      .map(([member, value]) => `${needleOf(member)}${value}`);
    const needsComma = added.length > 0 && !this.found.has(`${opening}}`);
    return `${opening}${added.join(',')}${needsComma ? ',' : ''}`;
  }
}

function needleOf(member: string): string {
  return `"${member}":`;
}
