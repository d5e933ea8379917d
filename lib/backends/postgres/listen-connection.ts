/** Decides how a process connects for LISTEN, and reports when its waiters have to poll instead. */
import { BackendError } from '../../spi/backend-error.js';
import type { BackendContext } from '../../spi/lock-backend.js';
import { reportWarning } from '../shared/connection/connection-diagnostics.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { listenOptions, postgresConfig } from './connection-config.js';
import { PostgresConnections, type PoolSource } from './connections.js';
import type { PostgresClient } from './postgres-client.js';

export interface ListenTarget {
  /** Returns an unconnected client. */
  readonly createClient: () => PostgresClient;
  /** Replaces the driver's errors, if they could reveal a password. */
  readonly withheldReason?: string | undefined;
}

/** Prepares connections to the `listen` URL. Locks work without it, so a malformed one only causes a warning. */
export async function directTarget(
  listen: string | undefined,
  source: PoolSource & { readonly url?: string | undefined },
  context: BackendContext,
): Promise<ListenTarget | undefined> {
  if (listen === undefined) return undefined;
  const { url = '', diagnostics } = postgresConfig(listen);
  try {
    const options = await diagnostics.connect(context, () =>
      listenOptions(url, source.url, 'pool' in source ? {} : source.options),
    );
    return {
      createClient: await PostgresConnections.clientsTo(options),
      withheldReason: diagnostics.withheldReason,
    };
  } catch (error) {
    reportWarning(context, `\`listen\` is ignored. ${messageOf(error)}`);
    return undefined;
  }
}

/** Connects like the pool; undefined if the pool does not expose its options. */
export function poolTarget(connections: PostgresConnections): ListenTarget | undefined {
  const probe = connections.createClient();
  return probe && { createClient: () => connections.createClient() ?? probe };
}

export function pollingError(server: string, isPooled: boolean): BackendError {
  const why = isPooled
    ? 'the connection goes through a transaction pooler (set `listen` to a direct URL)'
    : 'the supplied pool does not expose its connection options (set `listen` to a direct URL)';
  return new BackendError(`Cannot LISTEN on ${server}, so waiting falls back to polling: ${why}.`, 'denied');
}
