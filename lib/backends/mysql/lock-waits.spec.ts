import { expect, it } from '@jest/globals';
import { withLockWaitLimit } from './lock-waits.js';

it.each(['SELECT 1', 'CALL step()'])('a proxy that skips comments sees only %s on MariaDB', (statement) => {
  const { sql } = withLockWaitLimit(statement, 1, true);
  expect(sql.replace(/^\/\*M!.*?\*\/ /, '')).toBe(statement);
});
