import { tableText } from '../../lib/storage/sql/schema/feature-table.js';
import {
  QUEUE_TABLES,
  queueRoutines,
  type SqlNamespace,
} from '../../lib/storage/sql/schema/queues/definitions.js';

/** Returns idempotent statements that create the whole queue schema. */
export function queueDefinitions(namespace: SqlNamespace): readonly string[] {
  const tables = QUEUE_TABLES.map((table) => tableText(namespace.nameOf(table.part), table, namespace.kind));
  return [...tables, ...queueRoutines(namespace).map(({ definition }) => definition)];
}
