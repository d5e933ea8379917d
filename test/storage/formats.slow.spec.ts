import { createHash } from 'node:crypto';
import { describe, expect, it } from '@jest/globals';
import * as mysqlSchema from '../../lib/backends/mysql/migration.js';
import { mysqlNames } from '../../lib/backends/mysql/mysql-names.js';
import * as postgresSchema from '../../lib/backends/postgres/migration.js';
import { postgresNames } from '../../lib/backends/postgres/postgres-names.js';
import { featureObjects } from '../../lib/storage/sql/schema/registry.js';
import { queueDefinitions } from '../support/queue-schema.js';

const postgres = (): string => `${postgresSchema.migrationOf(postgresNames('public'))}\n`;
const mysql = (): string => mysqlSchema.scriptOf(mysqlSchema.migrationOf(mysqlNames()));
const fingerprintOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16);

describe('the tables and routines of a database', () => {
  it.each([
    ['PostgreSQL', postgres, 'v8', '7e959ca63edbfbfd'],
    ['MySQL and MariaDB', mysql, 'v11', '2e23c6777e0a531c'],
  ])(
    'of %s change only with their version, because existing objects are never replaced',
    (_, migration, number, fingerprint) => {
      const text = migration();
      // After a change, increment the version in *-names.ts and docs/contributing/stored-formats.md, then update the fingerprint.
      expect([text.match(/interlock_claim_(v\d+)/)?.[1], fingerprintOf(text)]).toEqual([number, fingerprint]);
    },
  );

  it.each([
    ['PostgreSQL', 'postgres', 'ccbd3d9c026cc77a'],
    ['MySQL and MariaDB', 'mysql', 'ed0ff1fabca35e18'],
  ] as const)('of %s change only with their version for queues too', (_, kind, fingerprint) => {
    const text = queueDefinitions({ kind, nameOf: (part) => part }).join('\n');
    // After a change, increment the version in lib/storage/sql/schema/queues/definitions.ts and docs/contributing/stored-formats.md, then update
    // the fingerprint.
    expect(fingerprintOf(text)).toBe(fingerprint);
  });

  it.each([
    ['PostgreSQL', 'postgres', 'v1', 'ad342b93d307f40b', '03b6276de72741ce'],
    ['MySQL and MariaDB', 'mysql', 'v2', 'bcc6441ce652469f', '11f3187cc87c5aad'],
  ] as const)(
    'of %s change only with their version for stored jobs too',
    (_, kind, version, fingerprint, ofApply) => {
      const own = featureObjects({ kind, nameOf: (part) => part }).filter(({ name }) =>
        name.startsWith('schedule_'),
      );
      // After a change, increment the version in lib/storage/sql/schema/schedules.ts and docs/contributing/stored-formats.md, then update the
      // fingerprint.
      expect(own.map(({ name }) => name)).toEqual([
        'schedule_v1',
        `schedule_write_${version}`,
        `schedule_apply_${version}`,
      ]);
      const [table, write, apply = ''] = own.map(({ definition }) => definition);
      expect([fingerprintOf(`${table}\n${write}`), fingerprintOf(apply)]).toEqual([fingerprint, ofApply]);
    },
  );
});
