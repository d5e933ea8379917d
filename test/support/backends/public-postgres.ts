import { postgres, type PostgresOptions } from '../../../lib/backends/postgres/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';

/** A backend whose tables a test can query without naming their schema. */
export function publicPostgres(url: string, options?: Partial<PostgresOptions>): LockBackend {
  return postgres(url, { schema: 'public', ...options });
}
