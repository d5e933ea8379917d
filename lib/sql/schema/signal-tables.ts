import { provideTable, type FeatureTable } from './feature-table.js';
import type { SqlLink } from '../../spi/server-link.js';

/** The quoted names of the tables. */
export interface SignalTables {
  readonly ears: string;
  readonly waits: string;
  readonly mail: string;
}

/** All texts are ASCII: those of names and data are written in it. */
const ASCII = 'CHARACTER SET ascii COLLATE ascii_bin NOT NULL';

/**
 * Format 1. An ear is one service in one process from when it begins to wait until it leaves or is forgotten; its id begins
 * with the prefix. Times are in ms since 1970, by the server's clock.
 *
 * - `signal_ear_v1`: a row for each ear; `address` is `channel|mark`, or `|` for one that nobody can tell anything.
 * - `signal_wait_v1`: a row for each name or pattern that an ear waits for, as `prefix:name`.
 * - `signal_mail_v1`: texts by box and id. In the box of an ear are letters by the ids of their signals, in that of a sender
 *   answers; in `prefix:kept` the last remembered letter of each name, in `prefix:one` who has taken a signal for one.
 */
export const SIGNAL_TABLES = {
  ears: {
    part: 'signal_ear_v1',
    columns: {
      postgres: 'ear text COLLATE "C" PRIMARY KEY, address text NOT NULL, expires bigint NOT NULL',
      mysql: `ear VARCHAR(128) ${ASCII} PRIMARY KEY, address VARCHAR(255) ${ASCII}, expires BIGINT NOT NULL`,
    },
  },
  waits: {
    part: 'signal_wait_v1',
    columns: {
      postgres:
        'name text COLLATE "C" NOT NULL, ear text COLLATE "C" NOT NULL, PRIMARY KEY (name, ear), UNIQUE (ear, name)',
      mysql: `name VARCHAR(1100) ${ASCII}, ear VARCHAR(128) ${ASCII}, PRIMARY KEY (name, ear), UNIQUE (ear, name)`,
    },
  },
  mail: {
    part: 'signal_mail_v1',
    columns: {
      postgres:
        'box text COLLATE "C" NOT NULL, id text COLLATE "C" NOT NULL, content text NOT NULL, sent bigint NOT NULL, expires bigint NOT NULL, PRIMARY KEY (box, id)',
      mysql: `box VARCHAR(128) ${ASCII}, id VARCHAR(1100) ${ASCII}, content MEDIUMTEXT ${ASCII}, sent BIGINT NOT NULL, expires BIGINT NOT NULL, PRIMARY KEY (box, id)`,
    },
  },
} satisfies Record<keyof SignalTables, FeatureTable>;

/** @throws BackendError that says what to do */
export async function provideTables(link: SqlLink): Promise<SignalTables> {
  return {
    ears: await provideTable(link, SIGNAL_TABLES.ears),
    waits: await provideTable(link, SIGNAL_TABLES.waits),
    mail: await provideTable(link, SIGNAL_TABLES.mail),
  };
}
