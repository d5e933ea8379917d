import type { FeatureTable } from './feature-table.js';

const UTF8 = 'CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL';

/** The table of job records, with one row per log. */
export const JOBS: FeatureTable = {
  part: 'jobs',
  columns: {
    postgres:
      'prefix text, name text, nth integer NOT NULL, base text NOT NULL, tail text NOT NULL, changed_at timestamptz NOT NULL, PRIMARY KEY (prefix, name)',
    mysql: `prefix VARCHAR(64) ${UTF8}, name VARCHAR(191) ${UTF8}, nth INT NOT NULL, base MEDIUMTEXT ${UTF8}, tail MEDIUMTEXT ${UTF8}, changed_at DATETIME NOT NULL, PRIMARY KEY (prefix, name)`,
  },
};
