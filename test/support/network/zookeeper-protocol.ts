import type { SessionTicket } from '../../../lib/backends/zookeeper/client/connection.js';
import { ProxyConnection, type CommandFilter, type Trap, type FaultProxy } from './fault-proxy.js';

const tickets = new WeakMap<FaultProxy, Map<bigint, SessionTicket>>();

/** The ids and passwords of the sessions opened through a proxy, oldest first. */
export function ticketsOn(proxy: FaultProxy): readonly SessionTicket[] {
  return [...(tickets.get(proxy)?.values() ?? [])];
}

export function ticketOn(proxy: FaultProxy): SessionTicket {
  const last = ticketsOn(proxy).at(-1);
  if (!last) throw new Error('no session was opened through the proxy');
  return last;
}

const NAMES: Readonly<Record<number, string>> = {
  2: 'delete',
  4: 'get',
  5: 'set',
  8: 'children',
  9: 'sync',
  13: 'check',
  14: 'multi',
  15: 'create',
  19: 'container',
};
const BEGINNINGS: ReadonlySet<string> = new Set(['create', 'delete', 'multi', 'sync']);
const XID_EVENT = -1;

/** A proxied ZooKeeper connection. Filters see the operation, then the path or a transaction's main operation. */
export class ZookeeperProxyConnection extends ProxyConnection {
  private readonly requestFrames = new Frames();
  private readonly replyFrames = new Frames();
  private readonly pendingTraps = new Map<number, Trap>();
  /** Whether the client sent a four-letter command instead of a handshake. */
  private isText: boolean | undefined;
  private isGreeted = false;

  protected onRequest(chunk: Buffer): void {
    this.isText ??= /^[a-z]{4}/.test(chunk.toString('latin1', 0, 4));
    if (!this.isText) for (const frame of this.requestFrames.push(chunk)) this.expect(frame);
    this.requests.send(chunk);
  }

  private expect(frame: Buffer): void {
    const type = frame.readInt32BE(8);
    const name = NAMES[type];
    if (name === undefined) return;
    const words = [name, type === 14 ? purposeOf(frame) : textAt(frame, 12)];
    // A pipelined batch counts as one command. Each batch starts with one of these operations.
    const trap = BEGINNINGS.has(name) || this.proxy.traps.size > 0 ? this.trapFor(words) : undefined;
    if (trap) this.pendingTraps.set(frame.readInt32BE(4), trap);
  }

  private noteTicket(greeting: Buffer): void {
    this.isGreeted = true;
    const id = greeting.readBigInt64BE(12);
    if (id === 0n) return;
    const ticket = { timeoutMs: greeting.readInt32BE(8), id, password: greeting.subarray(24, 40) };
    tickets.set(this.proxy, (tickets.get(this.proxy) ?? new Map<bigint, SessionTicket>()).set(id, ticket));
  }

  protected onReply(chunk: Buffer): void {
    if (this.isText) return this.replies.send(chunk);
    for (const frame of this.replyFrames.push(chunk)) {
      if (!this.isGreeted) this.noteTicket(frame);
      const xid = frame.readInt32BE(4);
      if (xid === XID_EVENT && this.proxy.dropsNotifications) {
        this.proxy.droppedNotifications++;
        continue;
      }
      const trap = this.pendingTraps.get(xid);
      this.pendingTraps.delete(xid);
      trap?.trigger(this);
      if (trap?.action === 'lose') return this.cut();
      if (trap?.action === 'hold') this.replies.shut();
      this.replies.send(frame);
    }
  }
}

/** Matches the creation of a lock or queue entry. */
export const isClaim: CommandFilter = ([name]) => name === 'create';
export const isRenewal: CommandFilter = ([name, first = '']) =>
  name === 'multi' && ['check', 'set'].includes(first);
export const isRelease: CommandFilter = ([name, first]) =>
  name === 'delete' || (name === 'multi' && first === 'delete');

/** A transaction's first operation, except that a set followed by a delete counts as a delete. */
function purposeOf(frame: Buffer): string {
  const first = NAMES[frame.readInt32BE(12)] ?? '';
  if (first !== 'set') return first;
  // Skip the path, data and version.
  const dataAt = 21 + 4 + frame.readInt32BE(21);
  const next = NAMES[frame.readInt32BE(dataAt + 4 + frame.readInt32BE(dataAt) + 4)];
  return next === 'delete' ? next : first;
}

function textAt(frame: Buffer, at: number): string {
  return frame.toString('utf8', at + 4, at + 4 + frame.readInt32BE(at));
}

/** Splits a stream into length-prefixed messages. */
class Frames {
  private rest: Buffer = Buffer.alloc(0);

  push(chunk: Buffer): Buffer[] {
    this.rest = Buffer.concat([this.rest, chunk]);
    const frames: Buffer[] = [];
    while (this.rest.length >= 4 && this.rest.length >= 4 + this.rest.readInt32BE(0)) {
      const end = 4 + this.rest.readInt32BE(0);
      frames.push(this.rest.subarray(0, end));
      this.rest = this.rest.subarray(end);
    }
    return frames;
  }
}
