/**
 * The guarded resource: a process with counters that lock holders read, increment and write back. It rejects a request
 * once it has seen a higher fencing token. Prints its port, and exits when stdin closes.
 */
import { createServer } from 'node:net';
import { readLines, writeLine } from './json-lines.js';

/** `fence` is null for libraries without fencing tokens, whose requests are always accepted. */
export type ResourceRequest = { readonly id: number; readonly key: string } & (
  | { readonly do: 'read'; readonly fence: string | null }
  | { readonly do: 'write'; readonly fence: string | null; readonly value: number }
  | { readonly do: 'audit' }
);

export interface ResourceReply {
  readonly id: number;
  readonly accepted: boolean;
  readonly value: number;
  /** Writes that were accepted so far. */
  readonly writes: number;
}

interface Counter {
  value: number;
  writes: number;
  highest: bigint;
}

const counters = new Map<string, Counter>();

function answer(request: ResourceRequest): ResourceReply {
  const counter = counters.get(request.key) ?? { value: 0, writes: 0, highest: -1n };
  counters.set(request.key, counter);
  const fence = request.do === 'audit' || request.fence === null ? counter.highest : BigInt(request.fence);
  const accepted = fence >= counter.highest;
  // A read records its token too, or a stale write could land between it and the following write.
  if (accepted) counter.highest = fence;
  if (accepted && request.do === 'write') {
    counter.value = request.value;
    counter.writes++;
  }
  const { value, writes } = counter;
  if (request.do === 'audit') counters.delete(request.key);
  return { id: request.id, accepted, value, writes };
}

const server = createServer((socket) => {
  socket.setNoDelay(true);
  readLines<ResourceRequest>(socket, (request) => writeLine(socket, answer(request)));
}).listen(0, '127.0.0.1', () => writeLine(process.stdout, server.address() as object));
process.stdin.on('close', () => process.exit()).resume();
