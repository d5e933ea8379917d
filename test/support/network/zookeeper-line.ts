import type { SessionTicket } from '../../../lib/backends/zookeeper/client/connection.js';
import { Line, type CommandFilter, type Trap, type Wire } from './wire.js';

const tickets = new WeakMap<Wire, Map<bigint, SessionTicket>>();

/** Of the sessions that were begun over a wire, the last one last: whoever has them can come in their name. */
export function ticketsOn(wire: Wire): readonly SessionTicket[] {
  return [...(tickets.get(wire)?.values() ?? [])];
}

export function ticketOn(wire: Wire): SessionTicket {
  const last = ticketsOn(wire).at(-1);
  if (!last) throw new Error('no session went over the wire');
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

/** One connection of a ZooKeeper client. The words of a request are its operation, and that in a transaction, or the path. */
export class ZookeeperLine extends Line {
  private readonly asked = new Frames();
  private readonly answered = new Frames();
  private readonly fates = new Map<number, Trap>();
  /** Four letters in place of a greeting: what follows is text. */
  private isText: boolean | undefined;
  private isGreeted = false;

  protected onRequest(chunk: Buffer): void {
    this.isText ??= /^[a-z]{4}/.test(chunk.toString('latin1', 0, 4));
    if (!this.isText) for (const frame of this.asked.push(chunk)) this.expect(frame);
    this.requests.send(chunk);
  }

  private expect(frame: Buffer): void {
    const type = frame.readInt32BE(8);
    const name = NAMES[type];
    if (name === undefined) return;
    const words = [name, type === 14 ? purposeOf(frame) : textAt(frame, 12)];
    // what is sent together is one request: the others begin with one of these
    const trap = BEGINNINGS.has(name) || this.wire.traps.size > 0 ? this.trapFor(words) : undefined;
    if (trap) this.fates.set(frame.readInt32BE(4), trap);
  }

  private noteTicket(greeting: Buffer): void {
    this.isGreeted = true;
    const id = greeting.readBigInt64BE(12);
    if (id === 0n) return;
    const ticket = { timeoutMs: greeting.readInt32BE(8), id, password: greeting.subarray(24, 40) };
    tickets.set(this.wire, (tickets.get(this.wire) ?? new Map<bigint, SessionTicket>()).set(id, ticket));
  }

  protected onReply(chunk: Buffer): void {
    if (this.isText) return this.replies.send(chunk);
    for (const frame of this.answered.push(chunk)) {
      if (!this.isGreeted) this.noteTicket(frame);
      const xid = frame.readInt32BE(4);
      if (xid === XID_EVENT && this.wire.deaf) {
        this.wire.unheard++;
        continue;
      }
      const trap = this.fates.get(xid);
      this.fates.delete(xid);
      trap?.spring(this);
      if (trap?.fate === 'lose') return this.cut();
      if (trap?.fate === 'hold') this.replies.shut();
      this.replies.send(frame);
    }
  }
}

/** A lock, or a place in a line, is made. */
export const isClaim: CommandFilter = ([name]) => name === 'create';
export const isRenewal: CommandFilter = ([name, first = '']) =>
  name === 'multi' && ['check', 'set'].includes(first);
export const isRelease: CommandFilter = ([name, first]) =>
  name === 'delete' || (name === 'multi' && first === 'delete');

/** Of a transaction: its first operation; but what is written only to be removed behind that is a removal. */
function purposeOf(frame: Buffer): string {
  const first = NAMES[frame.readInt32BE(12)] ?? '';
  if (first !== 'set') return first;
  // behind the path, the data and the version
  const dataAt = 21 + 4 + frame.readInt32BE(21);
  const next = NAMES[frame.readInt32BE(dataAt + 4 + frame.readInt32BE(dataAt) + 4)];
  return next === 'delete' ? next : first;
}

function textAt(frame: Buffer, at: number): string {
  return frame.toString('utf8', at + 4, at + 4 + frame.readInt32BE(at));
}

/** Whole messages behind the greeting, each with its length ahead. */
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
