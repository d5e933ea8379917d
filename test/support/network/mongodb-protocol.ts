import { BSON } from 'mongodb';
import { FaultProxy, ProxyConnection, type CommandFilter, type Trap } from './fault-proxy.js';

const OP_MSG = 2013;
const OP_CODE_OFFSET = 12;
/** After the header, the flags and the section kind. */
const BODY_OFFSET = 21;

/** For each proxy, maps the advertised ports of a replica set to the ports of their proxies. */
const redirects = new WeakMap<FaultProxy, ReadonlyMap<number, number>>();

/**
 * Starts a proxy for each server. They replace the members' addresses in responses with their own, because a driver
 * connects to the addresses that the replica set advertises.
 */
export async function mongodbProxies(
  ports: readonly number[],
  advertisedPorts = ports,
  roll: () => number = Math.random,
): Promise<FaultProxy[]> {
  const proxies = await Promise.all(ports.map((port) => FaultProxy.to(port, roll, MongodbProxyConnection)));
  const mapping = new Map(proxies.map(({ port }, index) => [advertisedPorts[index]!, port]));
  for (const proxy of proxies) redirects.set(proxy, mapping);
  return proxies;
}

/** Replaces the members' ports in a response. It rewrites in place: all test ports have five digits. */
export function redirectMembers(message: Buffer, ports: Iterable<readonly [number, number]>): void {
  for (const [from, to] of ports) {
    const address = `127.0.0.1:${from}\0`;
    for (let at = message.indexOf(address); at >= 0; at = message.indexOf(address, at + 1))
      message.write(`127.0.0.1:${to}`, at);
  }
}

/** Matches commands by name. */
export function isCommand(...names: string[]): CommandFilter {
  return ([name = '']) => names.includes(name);
}

export const isWrite = isCommand('findAndModify', 'update', 'insert', 'delete');

/** Recognizes a lock operation by fragments that only its pipelines contain. */
function writeWith(...fragments: string[]): CommandFilter {
  return (words) => isWrite(words) && fragments.some((fragment) => words[1]?.includes(fragment));
}

export const isClaim = writeWith('"take":');
export const isRenewal = writeWith('"renewal":');
export const isRelease = writeWith('"$released"', '"released":"$holders.owner"');

/** A proxied MongoDB connection. Filters see a command's name and the command as JSON. */
class MongodbProxyConnection extends ProxyConnection {
  private readonly requestMessages = new Messages();
  private readonly replyMessages = new Messages();
  /** A connection has at most one command in flight. */
  private trap: Trap | undefined;

  protected onRequest(chunk: Buffer): void {
    for (const message of this.requestMessages.push(chunk)) {
      this.trap = this.trapFor(this.proxy.traps.size > 0 ? wordsOf(message) : []);
      if (this.trap?.action === 'delay') {
        this.delayRequests();
        this.trap.trigger(this);
      }
      this.requests.send(message);
    }
  }

  protected onReply(chunk: Buffer): void {
    for (const message of this.replyMessages.push(chunk)) {
      const { trap } = this;
      this.trap = undefined;
      trap?.trigger(this);
      if (trap?.action === 'lose') return this.cut();
      if (trap?.action === 'hold') this.replies.shut();
      redirectMembers(message, redirects.get(this.proxy) ?? []);
      this.replies.send(this.proxy.dropsNotifications ? this.withoutEvents(message) : message);
    }
  }

  /** Empties a batch of change events. */
  private withoutEvents(message: Buffer): Buffer {
    if (!message.includes('postBatchResumeToken') || !message.includes('nextBatch')) return message;
    const body = bodyOf(message, { promoteValues: false });
    const { nextBatch } = body['cursor'] as { nextBatch: unknown[] };
    this.proxy.droppedNotifications += nextBatch.splice(0).length;
    const emptied = Buffer.concat([message.subarray(0, BODY_OFFSET), BSON.serialize(body)]);
    emptied.writeInt32LE(emptied.length);
    return emptied;
  }
}

function wordsOf(message: Buffer): string[] {
  // Only the handshake uses another op code.
  if (message.readInt32LE(OP_CODE_OFFSET) !== OP_MSG) return ['hello', '{}'];
  const command = bodyOf(message);
  return [Object.keys(command)[0] ?? '', JSON.stringify(command)];
}

function bodyOf(message: Buffer, options?: BSON.DeserializeOptions): BSON.Document {
  return BSON.deserialize(
    message.subarray(BODY_OFFSET, BODY_OFFSET + message.readInt32LE(BODY_OFFSET)),
    options,
  );
}

/** Splits a byte stream into length-prefixed messages. */
class Messages {
  private rest: Buffer = Buffer.alloc(0);

  push(chunk: Buffer): Buffer[] {
    this.rest = Buffer.concat([this.rest, chunk]);
    const messages: Buffer[] = [];
    while (this.rest.length >= 4 && this.rest.length >= this.rest.readUInt32LE()) {
      const length = this.rest.readUInt32LE();
      messages.push(this.rest.subarray(0, length));
      this.rest = this.rest.subarray(length);
    }
    return messages;
  }
}
