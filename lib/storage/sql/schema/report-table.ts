import type { FeatureTable } from './feature-table.js';

/** The table with one row per topic and instance (format 1). `body` is JSON, and `expires` is in Unix ms. */
export const REPORT_TABLE: FeatureTable = {
  part: 'report_v1',
  columns: {
    postgres: 'name text COLLATE "C" PRIMARY KEY, body text NOT NULL, expires bigint NOT NULL',
    mysql: `name VARCHAR(160) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
      body MEDIUMTEXT CHARACTER SET ascii COLLATE ascii_bin NOT NULL, expires BIGINT NOT NULL`,
  },
};
