import type { FeatureTable } from './feature-table.js';

/**
 * Format 1: one row for each latch, barrier, counter and source of ids. `state` is JSON, by the rules in `cells/`; what an older
 * release does not know in it, it leaves there. `expires` is in ms since 1970: behind it the row may be deleted.
 */
export const CELLS: FeatureTable = {
  part: 'cell_v1',
  columns: {
    postgres:
      'name text COLLATE "C" PRIMARY KEY, version text NOT NULL, state text NOT NULL, expires bigint NOT NULL',
    mysql: `name VARCHAR(512) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
      version VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
      state MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL, expires BIGINT NOT NULL`,
  },
};
