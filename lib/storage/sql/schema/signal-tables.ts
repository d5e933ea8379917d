/** The tables of SQL signals and the meaning of their columns. */
import { provideTable, type FeatureTable } from './feature-table.js';
import type { SqlLink } from '../../../spi/server-link.js';

/** The quoted names of the tables. */
export interface SignalTables {
  readonly ears: string;
  readonly waits: string;
  readonly mail: string;
}

/** Names and payloads are encoded as ASCII. */
const ASCII = 'CHARACTER SET ascii COLLATE ascii_bin NOT NULL';

/**
 * Format 1. An `ear` is a subscriber: one service in one process, until it leaves or expires. Its ID starts with the
 * prefix. Times are in Unix ms, by the server's clock.
 *
 * - `signal_ear_v1`: subscribers. `address` is `channel|mark`, or `|` without notifications.
 * - `signal_wait_v1`: subscribed names and patterns, as `prefix:name`.
 * - `signal_mail_v1`: mailboxes. A subscriber's `box` holds signals by ID, a publisher's holds acknowledgements,
 *   `prefix:kept` the retained signal of each name, and `prefix:one` the claimant of each unicast signal.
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
