import type { BackendContext } from '../../../spi/lock-backend.js';
import { LOCK_TIMEOUT_MS } from '../../../storage/sql/postgres/lock-timeout.js';

/** Below the response timeout, after which the connection is closed and a waiting session would be left behind. */
export const MAX_LOCK_WAIT_MS = 4_000;
const CALL_TIMEOUT_SHARE = 0.8;

/** Returns how long a statement may wait on the server for a table or row: about as long as its caller waits for it. */
export function lockWaitLimitMs({ callTimeoutMs = 0 }: Pick<BackendContext, 'callTimeoutMs'>): number {
  return Math.min(
    MAX_LOCK_WAIT_MS,
    Math.max(LOCK_TIMEOUT_MS, Math.round(CALL_TIMEOUT_SHARE * callTimeoutMs)),
  );
}
