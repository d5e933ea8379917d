import { describe, expect, it } from '@jest/globals';
import { fenceGuard, migrationStatements } from '../../../lib/backends/mysql/index.js';
import { keysStatement, listStatement } from '../../../lib/backends/mysql/listing.js';
import { mysqlNames } from '../../../lib/backends/mysql/mysql-names.js';
import { fastPathSql } from '../../../lib/backends/mysql/fast-path-sql.js';

/**
 * The keywords and functions of our statements. Each is in the manual of MySQL 8.0, in this meaning: look a new one up
 * there before it is added. (https://dev.mysql.com/doc/refman/8.0/en/keywords.html)
 */
const KNOWN = new Set(
  `ABS ALL AND AS AUTO_INCREMENT BEGIN BETWEEN BIGINT BY CALL CASCADE CASE CAST CEILING CHAIN CHAR CHARACTER CLOSE
   COALESCE COLLATE COLUMNS COMMIT COMMITTED CONCAT CONCAT_WS CONTINUE CONVERT COUNT CRC32 CREATE CURSOR DATETIME
   DECLARE DEFAULT DELETE DESC DO DUAL DUPLICATE ELSE ELSEIF EMPTY END ENGINE EXISTS EXIT FALSE FETCH FIND_IN_SET
   FOR FORCE FOREIGN FOUND FROM GET_LOCK GREATEST GROUP GROUP_CONCAT HANDLER IF IGNORE IN INDEX INOUT INSERT INT
   INTO INVOKER IS ISOLATION IS_FREE_LOCK IS_USED_LOCK ITERATE JOIN JSON JSON_EXTRACT JSON_LENGTH JSON_TABLE
   JSON_UNQUOTE KEY KILL LAST_INSERT_ID LEAST LEAVE LEFT LENGTH LEVEL LIKE LIMIT LOCATE LOCK LOCKED LOOP LPAD MAX
   MEDIUMTEXT MICROSECOND MIN MOD MODE NO NOT NULL OCTET_LENGTH ON OPEN OR ORDER ORDINALITY OUT PATH POSITION
   PRIMARY PROCEDURE QUERY READ REFERENCES RELEASE RELEASE_LOCK REPEAT RESIGNAL RIGHT ROLLBACK ROW_COUNT RPAD RTRIM
   SECURITY SELECT SEPARATOR SESSION SET SHARE SIGNED SKIP SQL SQLEXCEPTION START STRAIGHT_JOIN SUBSTRING
   SUBSTRING_INDEX SUM TABLE TEXT THEN TIMESTAMPDIFF TINYINT TRANSACTION TRUE UNION UNIQUE UNIX_TIMESTAMP UNSIGNED
   UNTIL UPDATE USING UTC_TIMESTAMP VALUES VARCHAR WHEN WHERE WHILE`.split(/\s+/),
);

/** Reserved in some MySQL version from 8.0 to 9 but not in MariaDB, so unusable as unquoted names. */
const RESERVED = new Set(
  `cube cume_dist dense_rank empty first_value function generated get grouping groups io_after_gtids io_before_gtids
   json_table lag last_value lateral lead library manual master_bind nth_value ntile of optimizer_costs parallel
   percent_rank qualify rank row row_number rows stored system tablesample virtual window`.split(/\s+/),
);

describe('the statements for MariaDB and MySQL', () => {
  const statements = [
    ...migrationStatements(),
    keysStatement(mysqlNames()),
    listStatement(mysqlNames(), 'list'),
    listStatement(mysqlNames(), 'inspect'),
    ...Object.values(fastPathSql(mysqlNames())),
    `SELECT ${fenceGuard({ key: 'k', serverKey: 'shop:k', fence: 1n })}`,
  ];
  const words = statements.flatMap((sql) => wordsOf(sql));

  it('use only keywords that MySQL 8 supports', () => {
    const capitals = words.filter((word) => word === word.toUpperCase());
    expect(capitals.length).toBeGreaterThan(1_000);
    expect(capitals.filter((word) => !KNOWN.has(word))).toEqual([]);
    // The list has no unused entries.
    expect([...KNOWN].filter((word) => !capitals.includes(word))).toEqual([]);
  });

  it('use no name that MySQL has reserved', () => {
    const names = words.filter((word) => word !== word.toUpperCase());
    expect(names.length).toBeGreaterThan(1_000);
    expect(names.filter((name) => RESERVED.has(name.toLowerCase()))).toEqual([]);
  });

  it.each([
    ['a returned row', 'DELETE FROM `k` WHERE owner = 1 RETURNING fence', ['RETURNING']],
    ['a sequence', 'SELECT NEXTVAL(`tickets`)', ['NEXTVAL']],
    ['a replaced procedure', 'CREATE OR REPLACE PROCEDURE `p`() BEGIN END', ['REPLACE']],
    ['a loop over rows', 'FOR w IN (SELECT 1) DO CALL p(); END FOR', []],
  ])('are checked for %s', (_, sql, unknown) => {
    expect(wordsOf(sql).filter((word) => word === word.toUpperCase() && !KNOWN.has(word))).toEqual(unknown);
  });

  it('use no MariaDB-only syntax built from common keywords', () => {
    for (const sql of statements) {
      // Cursor FOR loops, parameter defaults, and VALUE() in an upsert.
      expect(sql).not.toMatch(/\bFOR \w+ IN\b|\bp_\w+ [A-Z]+[^,)]* DEFAULT\b|\bVALUES?\(\w+\)\s*[,;]/);
      // Available since MySQL 8.0.29, the minimum version.
      if (/\bCREATE PROCEDURE\b/.test(sql)) expect(sql).toContain('CREATE PROCEDURE IF NOT EXISTS');
    }
  });
});

/** Ignores comments, quoted names, strings, system variables and the function REPLACE, which MySQL has too. */
function wordsOf(sql: string): readonly string[] {
  const bare = sql
    .replace(/--.*$|\/\*.*?\*\//gm, ' ')
    .replace(/x?'[^']*'|`[^`]*`|@@[\w.]+|\bREPLACE\(/g, ' ');
  return bare.match(/[A-Za-z_]\w*/g) ?? [];
}
