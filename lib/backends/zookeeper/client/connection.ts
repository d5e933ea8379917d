/** A socket to one ZooKeeper server: handshake, framing, response matching and pings. */
import { isIP, Socket } from 'node:net';
import { connect as connectSecurely, type ConnectionOptions } from 'node:tls';
import type { Clock, Timer } from '../../../common/time/clock.js';
import { TimeoutQueue, type QueuedTimeout } from '../../../common/time/timeout-queue.js';
import { setResponseTimer } from '../../../common/time/timeouts.js';
import { nextTick } from '../../../common/async/native-scheduling.js';
import { JuteReader, JuteWriter } from './jute.js';
import { needsMajority, type Request } from './requests.js';
import { Code, ZookeeperRejection, ZookeeperConnectionLoss } from './zookeeper-failure.js';

export interface Host {
  readonly host: string;
  readonly port: number;
}

/** Credentials, such as `digest` and `user:password`. */
export interface Login {
  readonly scheme: string;
  readonly secret: string;
}

export interface TransportOptions {
  readonly clock: Clock;
  readonly tls: ConnectionOptions | undefined;
  readonly login: Login | undefined;
  /** The longest interval between messages to the server. Default: a quarter of the session timeout. */
  readonly pingMs?: number;
  /** The longest wait for a response, however long the session. */
  readonly stallMs?: number;
}

/** Identifies a session to resume. ID 0 requests a new one. */
export interface SessionTicket {
  readonly id: bigint;
  readonly password: Buffer;
  readonly timeoutMs: number;
}

export interface Listener {
  /** A watched node was deleted or changed. */
  onEvent(path: string, isGone: boolean): void;
  /** A quorum has committed the request sent at this time. */
  onCommitted(sentAtMs: number): void;
  /** The connection has closed. */
  onEnd(reason: Error): void;
}

interface Pending {
  readonly timeout: QueuedTimeout;
  readonly complete: (from: JuteReader) => void;
  readonly fail: (error: Error) => void;
}

const XID_EVENT = -1;
const XID_PING = -2;
const XID_AUTH = -4;
const NODE_DELETED = 2;
const OP_PING = 11;
const OP_AUTH = 100;
/** Enough for the largest response, a list of about a million keys. */
const MAX_FRAME_BYTES = 2 ** 26;
const PASSWORD_BYTES = 16;

/** Closes, rejecting all pending requests, if the server is unresponsive for `stallMs` or a third of the session timeout. */
export class Connection {
  private readonly pending = new Map<number, Pending>();
  private readonly limitMs: number;
  private readonly timeouts: TimeoutQueue;
  /** The chunks of an incomplete frame. */
  private chunks: Buffer[] = [];
  private receivedBytes = 0;
  private awaitedBytes = 4;
  private xid = 0;
  private lastSentMs: number;
  /** Set while a ping awaits its response. */
  private pingTimeout: QueuedTimeout | undefined;
  private timer: Timer | undefined;
  private isCorked = false;
  private end: Error | undefined;
  /** The ID of the latest transaction that the server reported. */
  lastZxid: bigint;

  private constructor(
    readonly host: Host,
    private readonly socket: Socket,
    private readonly transport: TransportOptions,
    readonly ticket: SessionTicket,
    lastZxid: bigint,
    private readonly listener: Listener,
  ) {
    this.lastZxid = lastZxid;
    this.lastSentMs = transport.clock.now();
    this.limitMs = Math.min(ticket.timeoutMs / 3, transport.stallMs ?? Infinity);
    this.timeouts = new TimeoutQueue(transport.clock, this.limitMs);
    socket.on('data', (chunk: Buffer) => this.receive(chunk));
    socket.on('close', () => this.close(new Error('it closed the connection')));
    if (transport.login) this.logIn(transport.login);
    this.schedulePing();
  }

  /**
   * @param session the session to resume; the resulting ticket has ID 0 if it has expired
   * @param signal aborts the attempt
   * @throws Error if the handshake fails or times out
   */
  static async open(
    host: Host,
    transport: TransportOptions,
    session: SessionTicket,
    lastZxid: bigint,
    limitMs: number,
    listener: Listener,
    signal?: AbortSignal,
  ): Promise<Connection> {
    const socket = dial(host, transport.tls);
    const giveUp = (): void => void socket.destroy();
    signal?.addEventListener('abort', giveUp);
    // Pending requests fail on the close event.
    socket.on('error', () => undefined);
    try {
      const reply = await handshake(socket, transport, session, lastZxid, limitMs);
      return new Connection(host, socket, transport, reply, lastZxid, listener);
    } catch (error) {
      socket.destroy();
      throw error;
    } finally {
      signal?.removeEventListener('abort', giveUp);
    }
  }

  get isOpen(): boolean {
    return this.end === undefined;
  }

  /** Responses arrive in request order. */
  send<T>(request: Request<T>): Promise<T> {
    if (this.end) return Promise.reject(new ZookeeperConnectionLoss(this.end.message, false));
    return new Promise((resolve, reject) => {
      const xid = (this.xid = (this.xid + 1) % 2 ** 31);
      const sentAtMs = this.transport.clock.now();
      const complete = (from: JuteReader): void => {
        const result = request.read(from);
        if (needsMajority(request)) this.listener.onCommitted(sentAtMs);
        resolve(result);
      };
      this.pending.set(xid, { timeout: this.timeouts.add(this.onTimeout, sentAtMs), complete, fail: reject });
      const message = new JuteWriter().int(xid).int(request.type);
      request.write(message);
      this.write(message);
    });
  }

  /** Closes the socket but not the session. */
  close(reason: Error): void {
    if (this.end) return;
    this.end = reason;
    this.timer?.clear();
    this.timeouts.close();
    this.socket.destroy();
    this.chunks = [];
    const lost = [...this.pending.values()];
    this.pending.clear();
    for (const { fail } of lost) fail(new ZookeeperConnectionLoss(reason.message, true));
    this.listener.onEnd(reason);
  }

  private readonly onTimeout = (): void =>
    this.close(new Error(`it was unresponsive for ${Math.round(this.limitMs)} ms`));

  private logIn({ scheme, secret }: Login): void {
    this.write(new JuteWriter().int(XID_AUTH).int(OP_AUTH).int(0).text(scheme).text(secret));
  }

  /** Coalesces the writes of one event-loop tick. */
  private write(message: JuteWriter): void {
    this.lastSentMs = this.transport.clock.now();
    if (!this.isCorked) {
      this.isCorked = true;
      this.socket.cork();
      nextTick(() => {
        this.isCorked = false;
        this.socket.uncork();
      });
    }
    this.socket.write(message.frame());
  }

  private receive(chunk: Buffer): void {
    this.chunks.push(chunk);
    this.receivedBytes += chunk.length;
    if (this.receivedBytes < this.awaitedBytes) return;
    let rest = this.chunks.length > 1 ? Buffer.concat(this.chunks) : chunk;
    this.awaitedBytes = 4;
    while (rest.length >= 4 && !this.end) {
      const length = rest.readInt32BE(0);
      if (length < 0 || length > MAX_FRAME_BYTES)
        return this.close(new Error('it does not use the ZooKeeper protocol'));
      this.awaitedBytes = 4 + length;
      if (rest.length < this.awaitedBytes) break;
      const message = rest.subarray(4, 4 + length);
      rest = rest.subarray(this.awaitedBytes);
      this.awaitedBytes = 4;
      try {
        this.read(new JuteReader(message));
      } catch (error) {
        return this.close(new Error('its response cannot be parsed', { cause: error }));
      }
    }
    this.chunks = rest.length > 0 ? [rest] : [];
    this.receivedBytes = rest.length;
  }

  private read(message: JuteReader): void {
    const xid = message.int();
    const zxid = message.long();
    const code = message.int();
    if (zxid > this.lastZxid) this.lastZxid = zxid;
    if (xid === XID_PING) {
      if (this.pingTimeout) this.timeouts.delete(this.pingTimeout);
      this.pingTimeout = undefined;
    } else if (xid === XID_EVENT) this.readEvent(message);
    else if (xid === XID_AUTH) {
      if (code !== 0) this.close(new ZookeeperRejection(code));
    } else {
      const pending = this.pending.get(xid);
      this.pending.delete(xid);
      if (pending) this.timeouts.delete(pending.timeout);
      if (code !== 0) pending?.fail(new ZookeeperRejection(code));
      else
        try {
          pending?.complete(message);
        } catch (error) {
          pending?.fail(new ZookeeperConnectionLoss('its response cannot be parsed', true, error));
          throw error;
        }
      if (code === Code.sessionMoved) this.close(new ZookeeperRejection(code));
    }
  }

  private readEvent(message: JuteReader): void {
    const type = message.int();
    message.int();
    this.listener.onEvent(message.text(), type === NODE_DELETED);
  }

  /** Pings when the client has been idle, regardless of incoming traffic. */
  private schedulePing(): void {
    const { clock, pingMs = this.ticket.timeoutMs / 4 } = this.transport;
    const everyMs = Math.min(this.limitMs / 4, pingMs / 2);
    this.timer = clock.setTimer(() => {
      const nowMs = clock.now();
      if (nowMs - this.lastSentMs >= pingMs - everyMs && !this.pingTimeout) {
        this.pingTimeout = this.timeouts.add(this.onTimeout, nowMs);
        this.write(new JuteWriter().int(XID_PING).int(OP_PING));
      }
      this.schedulePing();
    }, everyMs);
  }
}

export function dial({ host, port }: Host, tls: ConnectionOptions | undefined): Socket {
  if (tls)
    return connectSecurely({ ...(isIP(host) === 0 && { servername: host }), ...tls, host, port }).setNoDelay(
      true,
    );
  return new Socket().setNoDelay(true).connect({ host, port });
}

/** The error codes of a server that closes right after accepting. */
const HUNG_UP: ReadonlySet<string | undefined> = new Set(['EPIPE', 'ECONNRESET']);

function handshake(
  socket: Socket,
  { clock, tls }: TransportOptions,
  session: SessionTicket,
  lastZxid: bigint,
  limitMs: number,
): Promise<SessionTicket> {
  return new Promise((resolve, reject) => {
    let received: Buffer = Buffer.alloc(0);
    let isConnected = false;
    const settle = (): void => {
      timer.clear();
      socket.off('data', onData).off('error', fail).off('close', onClose);
    };
    const fail = (error: Error & { readonly code?: string }): void => {
      settle();
      reject(HUNG_UP.has(error.code) ? hungUp() : error);
    };
    const hungUp = (): Error =>
      tls && !isConnected
        ? new Error('it closes TLS connections: connect to its secureClientPort')
        : new ConnectionRejected();
    const onClose = (): void => fail(hungUp());
    const timer = setResponseTimer(
      clock,
      () => fail(new Error(isConnected ? 'it is unresponsive' : 'it cannot be reached')),
      limitMs,
    );
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      const length = received.length < 4 ? Infinity : received.readInt32BE(0);
      if (length !== Infinity && (length < 36 || length > 37))
        return fail(new Error('it does not use the ZooKeeper protocol, or requires TLS'));
      // The server sends nothing more before the next request.
      if (received.length < 4 + length) return;
      const reply = new JuteReader(received.subarray(4));
      reply.int();
      const timeoutMs = reply.int();
      const id = reply.long();
      // only a session that is being resumed can have expired
      const isValid = id === 0n ? session.id !== 0n : timeoutMs > 0;
      if (!isValid || reply.int() !== PASSWORD_BYTES)
        return fail(new Error('it does not use the ZooKeeper protocol'));
      settle();
      resolve({ timeoutMs, id, password: Buffer.from(received.subarray(24, 24 + PASSWORD_BYTES)) });
    };
    socket.on('data', onData).on('error', fail).on('close', onClose);
    socket.once(tls ? 'secureConnect' : 'connect', () => {
      isConnected = true;
      const { id, password, timeoutMs } = session;
      const hello = new JuteWriter().int(0).long(lastZxid).int(timeoutMs).long(id).bytes(password);
      // readOnly = false excludes servers that have lost their quorum.
      socket.write(hello.bool(false).frame());
    });
  });
}

/** The server closed the connection without answering the handshake. */
export class ConnectionRejected extends Error {
  constructor() {
    super('it rejects connections: it has no quorum, or has reached its connection limit (maxClientCnxns)');
  }
}
