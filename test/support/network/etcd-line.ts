import * as loader from '@grpc/proto-loader';
import { SCHEMA, type TxnRequest } from '../../../lib/backends/etcd/client/messages.js';
import { Line, type CommandFilter, type Trap, type Wire } from './wire.js';

const GREETING_BYTES = 24;
const HEAD_BYTES = 9;
const DATA = 0;
/** Before each message of gRPC: whether it is compressed, and its length. */
const PREFIX_BYTES = 5;

const leases = new WeakMap<Wire, Set<string>>();

/** By which something was put over a wire, as `etcdctl` calls them. */
export function leasesOn(wire: Wire): ReadonlySet<string> {
  return leases.get(wire) ?? new Set();
}

const services = loader.fromJSON(SCHEMA as Parameters<typeof loader.fromJSON>[0], {
  longs: String,
  enums: String,
});
const { Txn } = services['etcdserverpb.KV'] as loader.ServiceDefinition;

/** One connection of an etcd client. The words of a request are what its transaction does first, and under which condition. */
export class EtcdLine extends Line {
  private readonly asked = new Frames(GREETING_BYTES);
  private readonly answered = new Frames(0);
  private readonly fates = new Map<number, Trap>();
  /** The streams on which events come. */
  private readonly watches = new Set<number>();

  protected onRequest(chunk: Buffer): void {
    for (const frame of this.asked.push(chunk)) if (frame[3] === DATA) this.expect(frame);
    this.requests.send(chunk);
  }

  protected onReply(chunk: Buffer): void {
    for (const frame of this.answered.push(chunk)) {
      const stream = streamOf(frame);
      if (this.watches.has(stream) && this.wire.deaf && frame[3] === DATA) {
        this.wire.unheard++;
        continue;
      }
      const trap = this.fates.get(stream);
      this.fates.delete(stream);
      trap?.spring(this);
      if (trap?.fate === 'lose') return this.cut();
      if (trap?.fate === 'hold') this.replies.shut();
      this.replies.send(frame);
    }
  }

  private expect(frame: Buffer): void {
    const message = frame.subarray(HEAD_BYTES + PREFIX_BYTES);
    if (message.length === 0) return;
    if (isWatch(message)) return void this.watches.add(streamOf(frame));
    const txn = txnOf(message);
    const lease = txn?.success[0]?.requestPut?.lease;
    if (lease) leases.set(this.wire, (leases.get(this.wire) ?? new Set()).add(BigInt(lease).toString(16)));
    const trap = txn && this.trapFor(wordsOf(txn));
    if (trap) this.fates.set(streamOf(frame), trap);
  }
}

/** A lock, or a place in a line, is made. */
export const isClaim: CommandFilter = ([what, condition]) => what === 'put' && condition === 'CREATE';
/** What was sent before has no effect any more. */
export const isChangeOfGate: CommandFilter = ([what, condition]) => what === 'put' && condition === '';
/** The locks themselves are asked for. */
export const isRenewal: CommandFilter = ([what, condition]) => what === 'range' && condition === 'MOD';
export const isRelease: CommandFilter = ([what]) => what === 'delete';

function txnOf(message: Buffer): TxnRequest | undefined {
  try {
    const txn = Txn!.requestDeserialize(message) as Partial<TxnRequest>;
    return txn.success?.length ? { ...txn, success: txn.success } : undefined;
  } catch {
    // it is none
    return undefined;
  }
}

function wordsOf({ compare = [], success: [first] }: TxnRequest): string[] {
  if (first?.requestPut?.ignoreValue && compare.length > 0) return ['touch'];
  const what = first?.requestPut ? 'put' : first?.requestDeleteRange ? 'delete' : 'range';
  return [what, compare.at(-1)?.target ?? ''];
}

/** It begins with a message that begins with a key, and no other does. */
function isWatch(message: Buffer): boolean {
  const lengthEnds = message.findIndex((byte, at) => at > 0 && byte < 0x80);
  return message[0] === 0x0a && message[lengthEnds + 1] === 0x0a;
}

function streamOf(frame: Buffer): number {
  return frame.readUInt32BE(5) & 0x7fffffff;
}

/** Whole frames of HTTP/2, behind what a client says first. */
class Frames {
  private rest: Buffer = Buffer.alloc(0);

  constructor(private toSkip: number) {}

  push(chunk: Buffer): Buffer[] {
    this.rest = Buffer.concat([this.rest, chunk]);
    const frames: Buffer[] = [];
    while (this.rest.length >= this.toSkip + HEAD_BYTES) {
      const end = this.toSkip + HEAD_BYTES + this.rest.readUIntBE(this.toSkip, 3);
      if (this.rest.length < end) break;
      frames.push(this.rest.subarray(this.toSkip, end));
      this.toSkip = 0;
      this.rest = this.rest.subarray(end);
    }
    return frames;
  }
}
