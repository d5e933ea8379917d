import { createHash } from 'node:crypto';
import { describe, expect, it } from '@jest/globals';
import * as mysqlSchema from '../../lib/backends/mysql/migration.js';
import { mysqlNames } from '../../lib/backends/mysql/mysql-names.js';
import * as postgresSchema from '../../lib/backends/postgres/migration.js';
import { postgresNames } from '../../lib/backends/postgres/postgres-names.js';
import { queueDefinitions } from '../../lib/sql/schema/queues/definitions.js';

const postgres = (): string => `${postgresSchema.migrationOf(postgresNames())}\n`;
const mysql = (): string => mysqlSchema.scriptOf(mysqlSchema.migrationOf(mysqlNames()));
const fingerprintOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16);

describe('the tables and routines of a database', () => {
  it.each([
    ['PostgreSQL', postgres, 'v5', '4da12791e8df6b2c'],
    ['MySQL and MariaDB', mysql, 'v7', 'bb53f4a9ea399bb9'],
  ])(
    'of %s keep their text for as long as they keep their number, because what is there is left alone',
    (_, migration, number, fingerprint) => {
      const text = migration();
      // after a change: the next number in *-names.ts and in docs/upgrading.md, and then what this says it is
      expect([text.match(/interlock_claim_(v\d+)/)?.[1], fingerprintOf(text)]).toEqual([number, fingerprint]);
    },
  );

  it.each([
    ['PostgreSQL', 'postgres', '14e02cadd26be6c7'],
    ['MySQL and MariaDB', 'mysql', 'df81d52b9697e9a5'],
  ] as const)('of %s keep the text of queues as well', (_, kind, fingerprint) => {
    const text = queueDefinitions({ kind, nameOf: (part) => part }).join('\n');
    // after a change: the next number in lib/sql/schema/queues/definitions.ts and in docs/upgrading.md, and then what this says it is
    expect(fingerprintOf(text)).toBe(fingerprint);
  });
});
