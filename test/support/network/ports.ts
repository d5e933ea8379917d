import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';

const HOST = '127.0.0.1';
const MOST_DRAWS = 1_000;
/** How far above its own port a node of a Redis cluster talks to the others. */
const CLUSTER_BUS = 10_000;

/**
 * A port that nobody listens on, and that no caller in any process is given again while this one lives. It is below the
 * range from which systems take the ports of outgoing connections. So it stays free until its server is up, and while
 * one that was killed is to come back to it.
 */
export function freePort(): Promise<number> {
  return draw(11_000, 20_000, [0]);
}

/** As {@link freePort}, for a node of a Redis cluster, which needs two. */
export function freeClusterPort(): Promise<number> {
  return draw(20_000, 22_700, [0, CLUSTER_BUS]);
}

async function draw(first: number, end: number, offsets: readonly number[]): Promise<number> {
  for (let draws = 0; draws < MOST_DRAWS; draws++) {
    const port = first + Math.floor(Math.random() * (end - first));
    if (!(await reserve(port))) continue;
    const free = await Promise.all(offsets.map((offset) => canListen(port + offset)));
    if (free.every(Boolean)) return port;
  }
  throw new Error(`No port from ${first} to ${end - 1} was free: end servers that were left running.`);
}

/** By the UDP port of that number: the system gives it to one, and takes it back however the process ends. */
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
