/** Generates random transactions. It predicts nothing: the database decides what each one leaves behind. */
import { Random } from '../../../models/simulator/random.js';

export type Step =
  /** Inserts a row, in a once-per-key call of its own. */
  | { readonly write: string }
  /** A statement whose error is caught. */
  | { readonly sql: string }
  /** Loses a deadlock, and catches the error. */
  | { readonly deadlock: true }
  /** Provokes an error that is special to the library, and catches it. */
  | { readonly libraryError: number }
  /** A nested transaction of the library, whose error is caught. */
  | { readonly nested: readonly Step[]; readonly throws: boolean };

export interface Program {
  /** The key of a call around the whole transaction, and the first row that the transaction inserts. */
  readonly key: string;
  readonly steps: readonly Step[];
  readonly isManual: boolean;
  readonly throws: boolean;
  /** Whether the call inserts its row in a second transaction after the first has thrown. */
  readonly retries: boolean;
  /** Whether it has a statement after which the outcome may be reported as unknown. */
  readonly isAmbiguous: boolean;
}

type Choices = readonly [string, ...string[]];

interface Grammar {
  /** Groups of similar spellings, some of which the database treats as one name. */
  readonly names: readonly [Choices, ...Choices[]];
  readonly gaps: Choices;
  readonly rollbacks: Choices;
  readonly releases: Choices;
  /** Succeed, and only look like control statements. */
  readonly decoys: Choices;
  readonly errors: Choices;
  readonly ambiguous: Choices;
}

const LONG = 'n'.repeat(63);
const raise = (code: string): string => `DO $$ BEGIN RAISE 'no' USING ERRCODE = '${code}'; END $$`;

const POSTGRES: Grammar = {
  names: [
    ['s'],
    ['s', 'S', '"s"', '"S"'],
    ['"a; b"', '"a;b"', '"a""--b"'],
    [`${LONG}a`, `${LONG}b`],
    ['é', 'É', 'e'],
  ],
  gaps: ['\n\t', '/**/', " /* it's; /* nested */ COMMIT; */ ", " -- it's; ROLLBACK\n"],
  rollbacks: [
    'ROLLBACK TO',
    'ROLLBACK TO SAVEPOINT',
    'ROLLBACK WORK TO',
    'ROLLBACK TRANSACTION TO SAVEPOINT',
  ],
  releases: ['RELEASE', 'RELEASE SAVEPOINT'],
  decoys: [
    "select 'a''; ROLLBACK; --'",
    "select '\\', '; ROLLBACK; --'",
    "select E'\\'; ROLLBACK; --'",
    'select $q$; ROLLBACK; $q$',
    'select 1 AS "; ROLLBACK; --"',
    'CREATE OR REPLACE FUNCTION one() RETURNS int BEGIN ATOMIC SELECT 1; END',
  ],
  errors: [
    'select 1/0',
    'selec 1',
    'select * FROM missing',
    "INSERT INTO payment VALUES ('taken')",
    'INSERT INTO deferred VALUES (1), (1)',
    // Prisma fails to decode this result, and the server notices nothing.
    'select pg_sleep(0)',
    ...['XX000', '08P01', '58030', 'HV000', 'U0001', '57014'].map(raise),
  ],
  ambiguous: [
    'COMMIT AND CHAIN',
    'ABORT AND CHAIN',
    'END; BEGIN',
    'ROLLBACK; BEGIN',
    'ROLLBACK TO U&"s"',
    'SAVEPOINT U&"s"',
    'ROLLBACK TO s; select 1/0',
    'select 1/0; SAVEPOINT s; select 1',
    'RELEASE s; select 1/0',
  ],
};

const MYSQL: Grammar = {
  names: [['s'], ['s', 'S', '`s`', '`S`', 't'], ['`a; b`', '`a;b`', '`a``-- b`'], ['é', 'É', 'e']],
  gaps: ['\n\t', '/**/', " /* it's; /* COMMIT; */ ", " -- it's; ROLLBACK\n", " # it's; ROLLBACK\n"],
  rollbacks: ['ROLLBACK TO', 'ROLLBACK TO SAVEPOINT', 'ROLLBACK WORK TO'],
  releases: ['RELEASE SAVEPOINT'],
  decoys: [
    "select 'a''; ROLLBACK; #'",
    "select '\\'; ROLLBACK; #'",
    'select "\\"; ROLLBACK; #"',
    'select 1--1 AS `; ROLLBACK; #`',
    'CREATE TEMPORARY TABLE IF NOT EXISTS scratch (n int)',
  ],
  errors: [
    'selec 1',
    'select * FROM missing',
    "INSERT INTO payment VALUES ('taken')",
    "SIGNAL SQLSTATE '40001'",
  ],
  ambiguous: [
    'COMMIT AND CHAIN',
    'ROLLBACK AND CHAIN',
    'BEGIN',
    'DROP TABLE missing',
    '/* tag */ CHECK TABLE customer',
    '/*! ROLLBACK TO s */',
    '/*!99999 ROLLBACK TO s */',
    'ROLLBACK TO s; select * FROM missing',
  ],
};

export interface Target {
  readonly isPostgres: boolean;
  /** Whether the driver accepts several statements in one text. */
  readonly joinsStatements: boolean;
}

export function generateProgram(seed: number, { isPostgres, joinsStatements }: Target): Program {
  const random = new Random(seed);
  const grammar = isPostgres ? POSTGRES : MYSQL;
  const isAmbiguous = random.chance(0.2);
  const names: Choices = isAmbiguous ? ['s'] : random.pick(grammar.names);
  let writes = 0;

  const gap = (plain: string): string => (random.chance(0.2) ? random.pick(grammar.gaps) : plain);
  const spell = (keywords: string, name: string): string => {
    const words = keywords.split(' ').map((word) => (random.chance(0.5) ? word : word.toLowerCase()));
    return gap('') + words.map((word) => word + gap(' ')).join('') + name + gap('');
  };
  const control = (keywords: Choices, name: string): Step => {
    const before = joinsStatements && random.chance(0.2) ? `${random.pick(grammar.decoys)};` : '';
    return { sql: before + spell(random.pick(keywords), name) + random.pick(['', ';']) };
  };

  /** A savepoint whose name nothing else uses, so that the rollback beside a second statement cannot fail. */
  const joinedSavepoint = (): Step[] => {
    const name = `only_${writes}`;
    return [
      { sql: `${spell('SAVEPOINT', name)}; ${random.pick([...grammar.decoys, 'select * FROM missing'])}` },
      { write: `${seed}:${writes++}` },
      { sql: `${spell('ROLLBACK TO', name)}; ${spell('RELEASE SAVEPOINT', name)}` },
    ];
  };
  const savepoint = (depth: number): Step[] => {
    const name = random.pick(names);
    const again = (): string => (random.chance(0.7) ? name : random.pick(names));
    return [
      control(['SAVEPOINT'], name),
      ...steps(depth + 1, false),
      ...(random.chance(0.55) ? [control(grammar.rollbacks, again())] : []),
      ...(random.chance(0.6) ? [control(grammar.releases, again())] : []),
    ];
  };
  /** A statement that ends a savepoint outside the library's nested transaction would break the library itself. */
  const step = (depth: number, isNested: boolean): Step[] => {
    if (isAmbiguous && !isNested && random.chance(0.25)) return [{ sql: random.pick(grammar.ambiguous) }];
    if (depth < 3 && !isNested && random.chance(0.4)) return savepoint(depth);
    if (depth < 3 && random.chance(0.15))
      return [{ nested: steps(depth + 1, true), throws: random.chance(0.5) }];
    if (random.chance(0.12)) return [{ sql: random.pick(grammar.errors) }];
    if (random.chance(0.08)) return [{ libraryError: random.integer(0, 11) }];
    return random.chance(0.15) ? [{ sql: random.pick(grammar.decoys) }] : [{ write: `${seed}:${writes++}` }];
  };
  const steps = (depth: number, isNested: boolean): Step[] =>
    Array.from({ length: random.integer(1, 2) }, () => step(depth, isNested)).flat();

  return {
    key: String(seed),
    steps: [
      ...(joinsStatements && random.chance(0.2) ? joinedSavepoint() : []),
      ...steps(0, false),
      ...(!isPostgres && !isAmbiguous && random.chance(0.15) ? [{ deadlock: true } as const] : []),
      ...steps(0, false),
    ],
    isManual: random.chance(0.4),
    throws: random.chance(0.1),
    retries: random.chance(0.5),
    isAmbiguous,
  };
}
