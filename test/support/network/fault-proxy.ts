import type { Socket } from 'node:net';
import { isMessage, isPush, RespFrames, wordsOf } from './resp.js';
import { TcpProxy } from './tcp-proxy.js';

/** Selects commands by name and arguments: `(words) => words[0] === 'evalsha'`. */
export type CommandFilter = (words: readonly string[]) => boolean;

/** Selects the n-th matching command from now on, counted from 1. */
export function nth(n: number, among: CommandFilter = () => true): CommandFilter {
  let count = 0;
  return (words) => among(words) && ++count === n;
}

/** An intercepted reply. */
export interface StoppedReply {
  /** Resolves when the server has replied, which means that it executed the command. */
  readonly arrived: Promise<void>;
  /** Delivers a held reply and those queued after it. */
  release(): void;
}

export interface HeldReply extends StoppedReply {
  /** Drops the reply, and closes its connection. */
  lose(): void;
}

/** An intercepted request. */
export interface DelayedRequest {
  /** Resolves when the client has sent it. */
  readonly held: Promise<unknown>;
  /** Forwards it. Resolves with whether the server responded before the connection closed. */
  deliver(): Promise<boolean>;
}

export interface Trap {
  readonly to: CommandFilter;
  readonly action: 'hold' | 'lose' | 'delay';
  trigger(connection: ProxyConnection): void;
}

/** The protocol-specific connection class of a proxy. */
export type ProxyProtocol = new (proxy: FaultProxy, client: Socket, server: Socket) => ProxyConnection;

/**
 * A TCP proxy that injects network faults. As with real TCP, bytes can be delayed, fragmented, held or lost with their
 * connection, but are never reordered.
 */
export class FaultProxy extends TcpProxy {
  /** The delay per chunk and direction. Random jitter is added to it. */
  latencyMs = 0;
  jitterMs = 0;
  /** The maximum chunk size. */
  sliceBytes = Infinity;
  /** Drops notifications but forwards replies, where the protocol distinguishes them, as RESP3 does. */
  dropsNotifications = false;
  droppedNotifications = 0;
  /** The number of commands forwarded. */
  commands = 0;
  /** Called with the server's bytes before they are forwarded. */
  onReply: ((chunk: Buffer) => void) | undefined;
  /** @internal */
  readonly traps = new Set<Trap>();
  private readonly active = new Set<ProxyConnection>();
  private paused: 'none' | 'replies' | 'all' = 'none';
  private holdsMessages = false;

  private constructor(
    target: number,
    /** @internal */
    readonly roll: () => number,
    private readonly kind: ProxyProtocol,
  ) {
    super(target);
  }

  /**
   * @param roll the random source for jitter
   * @param kind the protocol; default: Redis
   */
  static to(
    port: number,
    roll: () => number = Math.random,
    kind: ProxyProtocol = RespProxyConnection,
  ): Promise<FaultProxy> {
    return new FaultProxy(port, roll, kind).listen();
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  get connections(): number {
    return this.active.size;
  }

  /** Holds all traffic, or only the replies, without closing connections. */
  pause(what: 'all' | 'replies' = 'all'): void {
    this.paused = what;
    for (const connection of this.active) this.applyPause(connection);
  }

  /** Holds only notifications. They must use dedicated connections, as with RESP2. */
  holdMessages(): void {
    this.holdsMessages = true;
    for (const connection of this.active) connection.delayMessages();
  }

  /** Delivers the held notifications. */
  releaseMessages(): void {
    this.holdsMessages = false;
    for (const connection of this.active) connection.replies.open();
  }

  /** The number of held notification chunks. */
  get messagesHeld(): number {
    let sum = 0;
    if (this.holdsMessages)
      for (const connection of this.active) if (connection.isForMessages) sum += connection.replies.waiting;
    return sum;
  }

  /** @internal */
  get delaysMessages(): boolean {
    return this.holdsMessages;
  }

  /** Ends `pause` and delivers the held traffic. */
  resume(): void {
    this.paused = 'none';
    for (const connection of this.active) this.applyPause(connection);
  }

  /** Drops all connections, but accepts new ones. */
  cut(): void {
    for (const connection of this.active) connection.cut();
  }

  /** Silences the existing connections for good, as a NAT does when it forgets them. New ones work. */
  dropSilently(): void {
    for (const connection of this.active) connection.silence();
  }

  /** Drops all connections and refuses new ones. */
  refuse(): Promise<void> {
    return this.stop();
  }

  /** Accepts connections again. */
  async accept(): Promise<void> {
    await this.listen();
  }

  /**
   * Lets the next matching command execute, then drops its reply. The connection is closed too, or the client would
   * mistake the next reply for the lost one.
   */
  loseReply(to: CommandFilter): StoppedReply {
    return this.trap(to, 'lose');
  }

  /** Holds the reply to the next matching command, and later replies on the same connection. */
  holdReply(to: CommandFilter): HeldReply {
    return this.trap(to, 'hold');
  }

  /** Holds the next matching request, which can be delivered even after its client has disconnected. SQL and MongoDB only. */
  delayRequest(to: CommandFilter): DelayedRequest {
    const held = new Promise<ProxyConnection>((trigger) => {
      this.traps.add({ to, action: 'delay', trigger });
    });
    return { held, deliver: async () => (await held).deliverRequests() };
  }

  protected override closeConnections(): void {
    this.cut();
  }

  protected join(client: Socket, server: Socket): void {
    const connection = new this.kind(this, client, server);
    this.active.add(connection);
    this.applyPause(connection);
    client.on('close', () => this.active.delete(connection));
  }

  private trap(to: CommandFilter, action: Trap['action']): HeldReply {
    let held: ProxyConnection | undefined;
    let arrive = (): void => undefined;
    const arrived = new Promise<void>((resolve) => {
      arrive = resolve;
    });
    const trigger = (connection: ProxyConnection): void => {
      held = connection;
      arrive();
    };
    this.traps.add({ to, action, trigger });
    return { arrived, release: () => held?.replies.open(), lose: () => held?.cut() };
  }

  private applyPause(connection: ProxyConnection): void {
    connection.requests.muted = this.paused === 'all';
    connection.replies.muted = this.paused !== 'none';
    connection.requests.flush();
    connection.replies.flush();
  }
}

/** One connection through the proxy. Subclasses parse the protocol to match replies to commands. */
export abstract class ProxyConnection {
  readonly requests: DelayQueue;
  readonly replies: DelayQueue;
  private delaysRequests = false;

  constructor(
    protected readonly proxy: FaultProxy,
    private readonly client: Socket,
    private readonly server: Socket,
  ) {
    this.requests = new DelayQueue(proxy, server);
    this.replies = new DelayQueue(proxy, client);
    client.on('data', (chunk: Buffer) => this.onRequest(chunk));
    server.on('data', (chunk: Buffer) => {
      proxy.onReply?.(chunk);
      this.onReply(chunk);
    });
    for (const socket of [client, server]) {
      socket.on('close', () => {
        if (socket === server || !this.delaysRequests) this.cut();
      });
    }
  }

  /** Ends `delayRequests`, and resolves with whether the server responded. */
  async deliverRequests(): Promise<boolean> {
    if (this.server.destroyed) return false;
    const hasResponded = await new Promise<boolean>((resolve) => {
      this.server.once('data', () => resolve(true)).once('close', () => resolve(false));
      this.requests.open();
    });
    this.delaysRequests = false;
    if (this.client.destroyed) this.cut();
    return hasResponded;
  }

  silence(): void {
    this.requests.close();
    this.replies.close();
  }

  cut(): void {
    this.silence();
    this.client.destroy();
    this.server.destroy();
  }

  /** Whether the connection carries only notifications. */
  get isForMessages(): boolean {
    return false;
  }

  delayMessages(): void {
    if (this.isForMessages && this.proxy.delaysMessages) this.replies.shut();
  }

  protected abstract onRequest(chunk: Buffer): void;
  protected abstract onReply(chunk: Buffer): void;

  /** Holds requests, and keeps the server's side open for them. */
  protected delayRequests(): void {
    this.delaysRequests = true;
    this.requests.shut();
  }

  /** Removes and returns the first trap that matches the command. */
  protected trapFor(words: readonly string[]): Trap | undefined {
    this.proxy.commands++;
    const trap = [...this.proxy.traps].find(({ to }) => to(words));
    if (trap) this.proxy.traps.delete(trap);
    return trap;
  }
}

class RespProxyConnection extends ProxyConnection {
  /** The trap, if any, for each pending reply, in request order. */
  private readonly pendingTraps: (Trap | undefined)[] = [];
  private readonly requestFrames = new RespFrames();
  private readonly replyFrames = new RespFrames();
  private speaksResp3 = false;
  /** False once messages cannot be distinguished from replies. */
  private tracksReplies = true;

  override get isForMessages(): boolean {
    return !this.tracksReplies;
  }

  protected onRequest(chunk: Buffer): void {
    if (this.tracksReplies) for (const frame of this.requestFrames.push(chunk)) this.expect(wordsOf(frame));
    this.requests.send(chunk);
  }

  private expect(words: readonly string[]): void {
    if (/^hello$/i.test(words[0] ?? '') && words[1] === '3') this.speaksResp3 = true;
    if (/subscribe$/i.test(words[0] ?? '')) {
      const trap = [...this.proxy.traps].find(({ to, action }) => action === 'lose' && to(words));
      if (trap) {
        this.proxy.traps.delete(trap);
        trap.trigger(this);
        this.cut();
      }
      // Subscription commands are answered by messages, which only RESP3 marks as pushes.
      if (!this.speaksResp3) this.tracksReplies = false;
      this.delayMessages();
      return;
    }
    this.pendingTraps.push(this.trapFor(words));
  }

  protected onReply(chunk: Buffer): void {
    if (!this.tracksReplies) return this.replies.send(chunk);
    for (const frame of this.replyFrames.push(chunk)) {
      if (this.proxy.dropsNotifications && isMessage(frame)) {
        this.proxy.droppedNotifications++;
        continue;
      }
      const trap = isPush(frame) ? undefined : this.pendingTraps.shift();
      trap?.trigger(this);
      if (trap?.action === 'lose') return this.cut();
      if (trap?.action === 'hold') this.replies.shut();
      this.replies.send(frame);
    }
  }
}

/** The FIFO queue of one direction of a connection. */
class DelayQueue {
  muted = false;
  private isShut = false;
  private closed = false;
  private readonly queue: { readonly piece: Buffer; readonly dueMs: number }[] = [];
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly proxy: FaultProxy,
    private readonly socket: Socket,
  ) {}

  send(bytes: Buffer): void {
    const { latencyMs, jitterMs, sliceBytes, roll } = this.proxy;
    for (let at = 0; at < bytes.length; at += sliceBytes) {
      const piece = bytes.subarray(at, Math.min(bytes.length, at + sliceBytes));
      this.queue.push({ piece, dueMs: performance.now() + latencyMs + roll() * jitterMs });
    }
    this.flush();
  }

  get waiting(): number {
    return this.queue.length;
  }

  shut(): void {
    this.isShut = true;
  }

  open(): void {
    this.isShut = false;
    this.flush();
  }

  /** Delivers the chunks that are due; one per event-loop tick when fragmenting. */
  flush(): void {
    clearTimeout(this.timer);
    while (!this.muted && !this.isShut && !this.closed) {
      const [next] = this.queue;
      if (!next) return;
      const leftMs = next.dueMs - performance.now();
      if (leftMs > 0) {
        this.timer = setTimeout(() => this.flush(), Math.ceil(leftMs));
        return;
      }
      this.queue.shift();
      this.socket.write(next.piece);
      if (this.proxy.sliceBytes < Infinity) {
        this.timer = setTimeout(() => this.flush(), 0);
        return;
      }
    }
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
  }
}
