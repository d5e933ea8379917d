/** Checks a ZooKeeper server's health with the `srvr` command. */
import type { Clock } from '../../common/time/clock.js';
import type { NodeHealth } from '../../spi/lock-backend.js';
import { within } from '../../common/time/timeouts.js';
import { dial, type Host, type TransportOptions } from './client/connection.js';
import { nameOf } from './client/session.js';
import { messageOf } from './client/zookeeper-failure.js';

const MAX_RESPONSE_LENGTH = 65_536;

interface SrvrStatus {
  readonly mode: string;
  readonly version: string | undefined;
  /** Excludes the connection of this check. */
  readonly connections: number;
}

/**
 * A server that disallows `srvr` counts as up.
 *
 * @param isConnected whether this process has a session on the server
 */
export async function healthOf(
  host: Host,
  transport: TransportOptions,
  limitMs: number,
  isConnected: boolean,
): Promise<NodeHealth> {
  const node = nameOf(host);
  const { clock } = transport;
  const sentAtMs = clock.now();
  try {
    const { mode, version, connections } = read(await sendSrvr(host, transport, limitMs, clock));
    const latencyMs = clock.now() - sentAtMs;
    const health = {
      node,
      role: mode,
      state: 'up',
      latencyMs,
      connections,
      ...(version !== undefined && { version }),
    } as const;
    // Observers do not vote.
    return mode === 'observer' ? { ...health, spare: true } : health;
  } catch (error) {
    if (error instanceof NotAllowed && isConnected)
      return { node, role: 'connected', state: 'up', latencyMs: clock.now() - sentAtMs };
    // It responded, and no details are available.
    if (error instanceof NotAllowed) return { node, role: 'unknown', state: 'up' };
    return { node, role: 'unknown', state: 'down', error: messageOf(error) };
  }
}

/** `srvr` is not on the server's allowlist. */
class NotAllowed extends Error {}

async function sendSrvr(
  host: Host,
  transport: TransportOptions,
  limitMs: number,
  clock: Clock,
): Promise<string> {
  const socket = dial(host, transport.tls);
  try {
    const response = new Promise<string>((resolve, reject) => {
      let text = '';
      socket.on('data', (chunk: Buffer) => {
        text += chunk.toString();
        if (text.length > MAX_RESPONSE_LENGTH) reject(new Error('it does not use the ZooKeeper protocol'));
      });
      socket.on('error', reject).on('close', () => resolve(text));
      socket.once(transport.tls ? 'secureConnect' : 'connect', () => socket.write('srvr'));
    });
    return await within(clock, limitMs, response);
  } finally {
    socket.destroy();
  }
}

function read(response: string): SrvrStatus {
  const mode = /^Mode: ([\w-]+)/m.exec(response)?.[1];
  if (mode === 'read-only') throw new Error('it is read-only because it has lost its quorum');
  if (mode !== undefined) {
    const connections = Number(/^Connections: (\d+)/m.exec(response)?.[1]) - 1;
    return { mode, version: /^Zookeeper version: ([\d.]+)/m.exec(response)?.[1], connections };
  }
  if (response.includes('not currently serving'))
    throw new Error('it is not serving requests: it has no quorum, or is starting');
  if (response.includes('whitelist')) throw new NotAllowed();
  throw new Error('it closed the connection: it may have reached its connection limit (maxClientCnxns)');
}
