/**
 * Lists the tables and routines of all features beside the locks. `migration()` and the CLI print this list, and each
 * feature creates its part from the same definitions at startup.
 */
import { LATCH_TABLE } from './latch-table.js';
import { tableText, type FeatureTable } from './feature-table.js';
import { JOBS } from './job-table.js';
import { QUEUE_TABLES, queueRoutines, type SqlNamespace } from './queues/definitions.js';
import { SCHEDULES, scheduleApplyRoutine, scheduleRoutine } from './schedules.js';
import { REPORT_TABLE } from './report-table.js';
import { SIGNAL_TABLES } from './signal-tables.js';

/** A table or routine. */
export interface SchemaObject {
  /** Qualified and quoted. */
  readonly name: string;
  /** One idempotent statement, without a terminator. */
  readonly definition: string;
}

const TABLES: readonly FeatureTable[] = [
  JOBS,
  SCHEDULES,
  LATCH_TABLE,
  REPORT_TABLE,
  ...Object.values(SIGNAL_TABLES),
  ...QUEUE_TABLES,
];

/** Returns the objects in creation order. */
export function featureObjects(place: SqlNamespace): readonly SchemaObject[] {
  const tables = TABLES.map((table) => {
    const name = place.nameOf(table.part);
    return { name, definition: tableText(name, table, place.kind) };
  });
  return [...tables, scheduleRoutine(place), scheduleApplyRoutine(place), ...queueRoutines(place)];
}
