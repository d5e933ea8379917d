import { within } from '../../../common/time/timeouts.js';
import { Connection, type Host, type TransportOptions } from './connection.js';
import { check, closeSession, multi } from './requests.js';

const TIMEOUT_MS = 2_000;
const NEW_SESSION = { id: 0n, password: Buffer.alloc(16), timeoutMs: 3 * TIMEOUT_MS };
const ignore = (): void => undefined;
const LISTENER = { onEvent: ignore, onCommitted: ignore, onEnd: ignore };

/**
 * Returns the ID of a transaction committed through this server, in a temporary session. It is above every ID
 * that any client has seen, unless the ensemble lost data: a lagging server catches up before it responds.
 */
export async function committedZxid(
  host: Host,
  transport: TransportOptions,
  signal: AbortSignal,
): Promise<bigint> {
  const connection = await Connection.open(host, transport, NEW_SESSION, 0n, TIMEOUT_MS, LISTENER, signal);
  try {
    await within(transport.clock, TIMEOUT_MS, connection.send(multi([check('/')])));
    await within(transport.clock, TIMEOUT_MS, connection.send(closeSession())).catch(ignore);
    return connection.lastZxid;
  } finally {
    connection.close(new Error('the session was closed'));
  }
}
