/** Parses the slot maps and redirections of a Redis Cluster. */
import type { ServerAddress } from '../redis-client.js';

export const MAX_REDIRECTIONS = 8;
export const RETRY_DELAY_MS = 50;
/** How long a redirected command waits for the connection to its new node. */
export const REDIRECTION_TIMEOUT_MS = 1_000;

export interface SlotRange {
  readonly from: number;
  readonly to: number;
  readonly primary: ServerAddress;
  readonly replicas: readonly ServerAddress[];
}

/** The server did not execute the command, so it is safe to send again. */
export interface Redirection {
  readonly kind: string;
  /** Undefined for TRYAGAIN. */
  readonly target: ServerAddress | undefined;
}

type ReportedNode = readonly [host: string | null, port: number];

/**
 * Reads `CLUSTER SLOTS`.
 *
 * @param askedHost the host of the responding node, which stands in where the cluster reports none
 */
export function parseSlots(reply: unknown, askedHost: string): SlotRange[] {
  const addressOf = ([host, port]: ReportedNode): ServerAddress => ({ host: host || askedHost, port });
  const ranges = reply as readonly (readonly [number, number, ReportedNode, ...ReportedNode[]])[];
  return ranges.map(([from, to, primary, ...replicas]) => ({
    from,
    to,
    primary: addressOf(primary),
    replicas: replicas.map(addressOf),
  }));
}

/** Returns undefined for any other error. `askedHost` is as for {@link parseSlots}. */
export function parseRedirection(message: string, askedHost = ''): Redirection | undefined {
  if (message.startsWith('TRYAGAIN ')) return { kind: 'TRYAGAIN', target: undefined };
  const [, kind, host, port] = /^(MOVED|ASK) \d+ (.*):(\d+)$/.exec(message) ?? [];
  return kind ? { kind, target: { host: host || askedHost, port: Number(port) } } : undefined;
}
