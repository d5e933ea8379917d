/**
 * At its connection limit, Redis sends the reason and closes the connection. A client's second write then fails before it
 * has read that reason, so a probe asks again with a single write. Waiting for the probe would delay the next attempt to
 * start, so that attempt uses its result instead.
 */
import type { Clock } from '../../../common/time/clock.js';
import { isConnectionLimit, messageOf } from '../redis-error.js';
import { connectErrorOf, PROBE_OPTIONS } from '../servers/node-health.js';
import { MINIMAL_HANDSHAKE } from './create-client.js';
import type { RedisNode } from './redis-client.js';

/** The messages of a connection that was accepted and then closed. */
const HUNG_UP =
  /EPIPE|ECONNRESET|onnection (?:is|was) closed|Socket closed|max retries per request|isn't writeable/;
/** Leaves out each command that a client sends by itself when it connects. */
const NO_HANDSHAKE = { ...MINIMAL_HANDSHAKE, username: null, password: null, db: 0, connectionName: null };

/** The error of the latest probe of each target, until a start succeeds. */
const probeErrors = new WeakMap<object, unknown>();

/** Returns the connection limit in place of a hang-up, if the latest probe has found it, and starts the next probe. */
export function explainHangUp(target: object, client: RedisNode, clock: Clock, failure: unknown): unknown {
  if (!HUNG_UP.test(messageOf(failure))) return failure;
  const known = probeErrors.get(target);
  void probe(client, clock).then((error) => probeErrors.set(target, error));
  return isConnectionLimit(known) ? known : failure;
}

export function forgetHangUp(target: object): void {
  probeErrors.delete(target);
}

async function probe(client: RedisNode, clock: Clock): Promise<unknown> {
  try {
    return await connectErrorOf(client.duplicate({ ...PROBE_OPTIONS, ...NO_HANDSHAKE }), clock);
  } catch {
    // A Sentinel client of node-redis has nothing to duplicate until it has found a primary.
    return undefined;
  }
}
