import { ProxyConnection, type Trap } from './fault-proxy.js';

/** The message type of a notification. All other types belong to replies. */
const NOTIFICATION = 'A'.charCodeAt(0);
const HEADER_BYTES = 5;
/** Matches the names of the library's tables, routines and prepared statements. */
const LIBRARY_NAMES = /interlock_[a-z]+_/g;

/**
 * A proxied database connection. The pools of `pg` and `mysql2` do not pipeline, so the data after a request is its
 * reply. Filters see the library's names in the statement.
 */
class SqlProxyConnection extends ProxyConnection {
  private awaited: Trap | undefined;

  protected onRequest(chunk: Buffer): void {
    const names = this.namesIn(chunk);
    const trap = names.length > 0 ? this.trapFor(names) : undefined;
    if (trap?.action === 'delay') {
      this.delayRequests();
      trap.trigger(this);
    } else if (trap) {
      this.awaited = trap;
    }
    this.requests.send(chunk);
  }

  protected onReply(chunk: Buffer): void {
    const reply = this.withoutMessages(chunk);
    if (reply.length === 0) return;
    const trap = this.awaited;
    this.awaited = undefined;
    trap?.trigger(this);
    if (trap?.action === 'lose') return this.cut();
    if (trap?.action === 'hold') this.replies.shut();
    this.replies.send(reply);
  }

  protected namesIn(chunk: Buffer): readonly string[] {
    return chunk.toString('latin1').match(LIBRARY_NAMES) ?? [];
  }

  protected withoutMessages(chunk: Buffer): Buffer {
    return chunk;
  }
}

/** The offset after a packet's length and sequence number. */
const COMMAND_AT = 4;
const NUMBER_AT = 5;
const PREPARE = 0x16;
const EXECUTE = 0x17;

/** A MySQL or MariaDB connection: there are no server pushes, and prepared statements are referenced by id. */
export class MysqlProxyConnection extends SqlProxyConnection {
  private readonly prepared = new Map<number, readonly string[]>();
  private preparing: readonly string[] | undefined;

  protected override namesIn(chunk: Buffer): readonly string[] {
    const names = super.namesIn(chunk);
    if (chunk[COMMAND_AT] === EXECUTE) return this.prepared.get(chunk.readUInt32LE(NUMBER_AT)) ?? [];
    if (chunk[COMMAND_AT] !== PREPARE) return names;
    // PREPARE executes nothing.
    this.preparing = names;
    return [];
  }

  protected override withoutMessages(chunk: Buffer): Buffer {
    const isDone = this.preparing !== undefined && chunk[COMMAND_AT] === 0;
    if (isDone) this.prepared.set(chunk.readUInt32LE(NUMBER_AT), this.preparing ?? []);
    this.preparing = undefined;
    return chunk;
  }
}

/** A PostgreSQL connection, which may also carry notifications. */
export class PostgresProxyConnection extends SqlProxyConnection {
  private rest: Buffer = Buffer.alloc(0);

  /** Returns complete server messages, without notifications if the proxy drops them. */
  protected override withoutMessages(chunk: Buffer): Buffer {
    this.rest = Buffer.concat([this.rest, chunk]);
    const reply: Buffer[] = [];
    while (this.rest.length >= HEADER_BYTES) {
      const end = 1 + this.rest.readUInt32BE(1);
      if (this.rest.length < end) break;
      if (this.proxy.dropsNotifications && this.rest[0] === NOTIFICATION) this.proxy.droppedNotifications++;
      else reply.push(this.rest.subarray(0, end));
      this.rest = this.rest.subarray(end);
    }
    return Buffer.concat(reply);
  }
}
