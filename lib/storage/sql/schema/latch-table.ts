import type { FeatureTable } from './feature-table.js';

/**
 * The table with one row per latch, barrier, counter or ID generator (format 1). `state` is JSON, in which a writer
 * preserves unknown fields. The row may be deleted after `expires`, in Unix ms.
 */
export const LATCH_TABLE: FeatureTable = {
  part: 'cell_v1',
  columns: {
    postgres:
      'name text COLLATE "C" PRIMARY KEY, version text NOT NULL, state text NOT NULL, expires bigint NOT NULL',
    mysql: `name VARCHAR(512) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
      version VARCHAR(64) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
      state MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL, expires BIGINT NOT NULL`,
  },
};
