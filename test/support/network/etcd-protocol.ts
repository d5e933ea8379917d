import * as loader from '@grpc/proto-loader';
import { SCHEMA, type TxnRequest } from '../../../lib/backends/etcd/client/messages.js';
import { ProxyConnection, type CommandFilter, type Trap, type FaultProxy } from './fault-proxy.js';

const GREETING_BYTES = 24;
const HEAD_BYTES = 9;
const DATA = 0;
/** The gRPC message prefix: compression flag and length. */
const PREFIX_BYTES = 5;

const leases = new WeakMap<FaultProxy, Set<string>>();

/** The ids of the leases used in puts through a proxy, in the format of `etcdctl`. */
export function leasesOn(proxy: FaultProxy): ReadonlySet<string> {
  return leases.get(proxy) ?? new Set();
}

const services = loader.fromJSON(SCHEMA as Parameters<typeof loader.fromJSON>[0], {
  longs: String,
  enums: String,
});
const { Txn } = services['etcdserverpb.KV'] as loader.ServiceDefinition;

/** A proxied etcd connection. Filters see a transaction's first operation and its comparison target. */
export class EtcdProxyConnection extends ProxyConnection {
  private readonly requestFrames = new Frames(GREETING_BYTES);
  private readonly replyFrames = new Frames(0);
  private readonly pendingTraps = new Map<number, Trap>();
  /** The ids of the watch streams. */
  private readonly watches = new Set<number>();
  /** The connection reads the server's clock with HTTP/1.1, and has no frames. */
  private isHttp1: boolean | undefined;

  protected onRequest(chunk: Buffer): void {
    this.isHttp1 ??= chunk.toString('latin1', 0, 4) === 'GET ';
    if (!this.isHttp1)
      for (const frame of this.requestFrames.push(chunk)) if (frame[3] === DATA) this.expect(frame);
    this.requests.send(chunk);
  }

  protected onReply(chunk: Buffer): void {
    if (this.isHttp1) return this.replies.send(chunk);
    for (const frame of this.replyFrames.push(chunk)) {
      const stream = streamOf(frame);
      if (this.watches.has(stream) && this.proxy.dropsNotifications && frame[3] === DATA) {
        this.proxy.droppedNotifications++;
        continue;
      }
      const trap = this.pendingTraps.get(stream);
      this.pendingTraps.delete(stream);
      trap?.trigger(this);
      if (trap?.action === 'lose') return this.cut();
      if (trap?.action === 'hold') this.replies.shut();
      this.replies.send(frame);
    }
  }

  private expect(frame: Buffer): void {
    const message = frame.subarray(HEAD_BYTES + PREFIX_BYTES);
    if (message.length === 0) return;
    if (isWatch(message)) return void this.watches.add(streamOf(frame));
    const txn = txnOf(message);
    const lease = txn?.success[0]?.requestPut?.lease;
    if (lease) leases.set(this.proxy, (leases.get(this.proxy) ?? new Set()).add(BigInt(lease).toString(16)));
    const trap = txn && this.trapFor(wordsOf(txn));
    if (trap) this.pendingTraps.set(streamOf(frame), trap);
  }
}

/** Matches the creation of a lock or queue entry. */
export const isClaim: CommandFilter = ([what, condition]) => what === 'put' && condition === 'CREATE';
/** Matches an update of the process epoch key, which invalidates earlier requests. */
export const isEpochChange: CommandFilter = ([what, condition]) => what === 'put' && condition === '';
/** Matches the read that validates held locks. */
export const isRenewal: CommandFilter = ([what, condition]) => what === 'range' && condition === 'MOD';
export const isRelease: CommandFilter = ([what]) => what === 'delete';

function txnOf(message: Buffer): TxnRequest | undefined {
  try {
    const txn = Txn!.requestDeserialize(message) as Partial<TxnRequest>;
    return txn.success?.length ? { ...txn, success: txn.success } : undefined;
  } catch {
    // Not a transaction.
    return undefined;
  }
}

function wordsOf({ compare = [], success: [first] }: TxnRequest): string[] {
  if (first?.requestPut?.ignoreValue && compare.length > 0) return ['touch'];
  const what = first?.requestPut ? 'put' : first?.requestDeleteRange ? 'delete' : 'range';
  return [what, compare.at(-1)?.target ?? ''];
}

/** Only a watch request starts with a nested message whose first field is a key. */
function isWatch(message: Buffer): boolean {
  const lengthEnds = message.findIndex((byte, at) => at > 0 && byte < 0x80);
  return message[0] === 0x0a && message[lengthEnds + 1] === 0x0a;
}

function streamOf(frame: Buffer): number {
  return frame.readUInt32BE(5) & 0x7fffffff;
}

/** Splits the bytes after the client preface into HTTP/2 frames. */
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
