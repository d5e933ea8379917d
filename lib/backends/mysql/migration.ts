import { featureObjects, type SchemaObject } from '../../storage/sql/schema/registry.js';
import { namedIn, type MysqlNames } from './mysql-names.js';
import { procedureDefinitions } from './routines/definitions.js';
import { tables } from './tables.js';

/** Returns the idempotent statements that create the lock tables and procedures. */
export function migrationOf(names: MysqlNames): readonly string[] {
  return [...tables(names), ...procedureDefinitions(names)];
}

/** The objects of the other features, which locks can work without. */
export function featuresOf(names: MysqlNames): readonly SchemaObject[] {
  return featureObjects({ kind: 'mysql', nameOf: (part) => namedIn(names, part) });
}

/** Formats statements for the command-line client, which needs a delimiter to find the end of a procedure. */
export function scriptOf(statements: readonly string[]): string {
  return `DELIMITER //\n\n${statements.map((statement) => `${statement} //`).join('\n\n')}\n\nDELIMITER ;\n`;
}
