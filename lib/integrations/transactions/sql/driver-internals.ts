/** Private APIs of the pg driver. The canary is test/companions/transactions/sql-oracle.slow.spec.ts. */
import type { EventEmitter } from 'node:events';

/**
 * Reports after each statement whether PostgreSQL has aborted the transaction, also for statements that bypass the
 * library, such as those of a cursor. Other drivers never call the listener.
 *
 * @param client pg's `Client`, or its inner `Connection`
 * @returns a function that stops listening
 */
export function onTransactionStatus(
  client: unknown,
  listener: (isAborted: boolean) => void,
): (() => void) | undefined {
  const inner = (client as { readonly connection?: unknown } | undefined)?.connection;
  const connection = (inner ?? client) as EventEmitter | undefined;
  if (typeof connection?.prependListener !== 'function') return undefined;
  const onReady = (message?: { readonly status?: string }): void => {
    if (message?.status === 'T' || message?.status === 'E') listener(message.status === 'E');
  };
  connection.prependListener('readyForQuery', onReady);
  return () => void connection.off('readyForQuery', onReady);
}
