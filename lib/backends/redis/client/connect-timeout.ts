/** Runs the `connectTimeout` of owned ioredis clients on a response timer. The socket's timer would count a stall. */
import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../../common/time/clock.js';
import { setResponseTimer } from '../../../common/time/timeouts.js';
import { onEachSocket } from './driver-internals.js';
import { isCluster, type RedisClient, type RedisNode } from './redis-client.js';

/** Applies to the client's duplicates and cluster nodes too. Returns the same client. */
export function withResponseTimer(client: RedisClient, clock: Clock): RedisClient {
  if (isCluster(client)) client.on('+node', (node) => replaceTimers(node, clock));
  else replaceTimers(client, clock);
  return client;
}

function replaceTimers(node: RedisNode, clock: Clock): RedisNode {
  onEachSocket(node, (socket) => replaceTimer(socket, clock));
  const duplicate = node.duplicate.bind(node);
  node.duplicate = (override) => replaceTimers(duplicate(override), clock);
  return node;
}

function replaceTimer(socket: Socket, clock: Clock): void {
  let timer: Timer | undefined;
  socket.once('close', () => timer?.clear());
  socket.setTimeout = (limitMs, onTimeout) => {
    timer?.clear();
    if (limitMs > 0 && onTimeout) timer = setResponseTimer(clock, onTimeout, limitMs, true);
    return socket;
  };
}
