import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';

const HOST = '127.0.0.1';
const MAX_ATTEMPTS = 1_000;
/** The offset of a Redis Cluster node's bus port. */
const CLUSTER_BUS = 10_000;

/**
 * Returns a free port, reserved across processes for the lifetime of this one. It lies below the ephemeral range, so it
 * stays free while its server starts or restarts.
 */
export function freePort(): Promise<number> {
  return draw(11_000, 20_000, [0]);
}

/** As {@link freePort}, for a node of a Redis cluster, which needs two. */
export function freeClusterPort(): Promise<number> {
  return draw(20_000, 22_700, [0, CLUSTER_BUS]);
}

export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, HOST, () => (socket.destroy(), resolve(true)));
    socket.on('error', () => resolve(false));
  });
}

async function draw(first: number, end: number, offsets: readonly number[]): Promise<number> {
  for (let draws = 0; draws < MAX_ATTEMPTS; draws++) {
    const port = first + Math.floor(Math.random() * (end - first));
    if (!(await reserve(port))) continue;
    const free = await Promise.all(offsets.map((offset) => canListen(port + offset)));
    if (free.every(Boolean)) return port;
  }
  throw new Error(`No port from ${first} to ${end - 1} was free: end servers that were left running.`);
}

/** Binds the UDP port of the same number, which is exclusive and is released however the process exits. */
async function reserve(port: number): Promise<boolean> {
  const socket = createSocket('udp4').unref();
  try {
    await once(socket.bind(port, HOST), 'listening');
    return true;
  } catch {
    socket.close();
    return false;
  }
}

async function canListen(port: number): Promise<boolean> {
  const server = createServer();
  try {
    await once(server.listen(port, HOST), 'listening');
  } catch {
    return false;
  }
  await once(server.close(), 'close');
  return true;
}
