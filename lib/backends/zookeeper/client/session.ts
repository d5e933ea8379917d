import type { Timer } from '../../../common/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { within } from '../../../common/timeouts.js';
import { committedZxid } from './committed-zxid.js';
import {
  Connection,
  ConnectionRejected,
  type Host,
  type SessionTicket,
  type TransportOptions,
} from './connection.js';
import { closeSession, type Request } from './requests.js';
import {
  Code,
  isRejection,
  messageOf,
  ZookeeperRejection,
  ZookeeperConnectionLoss,
} from './zookeeper-failure.js';

/** Where the servers are, and how long they are to keep a session of whom they hear nothing. */
export interface SessionOptions extends TransportOptions {
  readonly hosts: readonly Host[];
  readonly timeoutMs: number;
}

/** Who is told what becomes of a session. */
export interface SessionListener {
  /** It goes on, by another connection. */
  onResumed(): void;
  /** The servers have ended it, or do not let us go on with it; then its nodes are gone at its time-out. */
  onExpired(): void;
  /** The ensemble has lost transactions that this session had seen. */
  onRollback?(): void;
}

/** @param isGone whether the node was removed; else anything may have happened */
export type WatchListener = (isGone: boolean) => void;

/** A call waits that long for the connection to come back, so that a short interruption is none. */
const RECONNECT_WAIT_MS = 500;
const MIN_ATTEMPT_MS = 250;
const MAX_ATTEMPT_MS = 2_000;
const CLOSE_TIMEOUT_MS = 500;
/** A connection that lasted no longer came to nothing. */
const BRIEF_MS = 1_000;
/** Of the pauses after such, which grow. */
const MAX_BACKOFF_ROUND = 4;

interface PendingCall {
  readonly resolve: (connection: Connection) => void;
  readonly reject: (error: Error) => void;
  readonly timer: Timer;
}

/** One session, over as many connections as it takes. Each call settles: at the latest when its connection ends. */
export class Session {
  private connection: Connection | undefined;
  private readonly waiting = new Set<PendingCall>();
  private readonly watchers = new Map<string, Set<WatchListener>>();
  private lastZxid = 0n;
  /**
   * When the last request was sent that a majority has carried out: the servers keep the session for its time-out from there.
   * Reads prove nothing, because a leader that was deposed answers them for a while, and `sync` as well.
   */
  committedAtMs = -Infinity;
  private usedAtMs = 0;
  private briefInARow = 0;
  /** Ends the attempt that is under way. */
  private readonly ending = new AbortController();
  private end: Error | undefined;
  private wakeUp: (() => void) | undefined;
  /** Why there is no connection. */
  private lastError: Error = new Error('there is no connection yet');

  private constructor(
    private readonly options: SessionOptions,
    private ticket: SessionTicket,
    private readonly listener: SessionListener,
  ) {}

  /**
   * Begins one at the first server that accepts it.
   *
   * @throws ZookeeperSilence with what each of them said
   */
  static async begin(options: SessionOptions, listener: SessionListener): Promise<Session> {
    const session = new Session(
      options,
      { id: 0n, password: Buffer.alloc(16), timeoutMs: options.timeoutMs },
      listener,
    );
    const hosts = shuffled(options.hosts);
    const refusals: string[] = [];
    for (const host of hosts) {
      try {
        const connection = await session.connect(host, 0);
        if (!connection.isOpen) throw new Error('it closed the connection');
        session.use(connection);
        return session;
      } catch (error) {
        refusals.push(`${nameOf(host)}: ${messageOf(error)}`);
      }
    }
    throw new ZookeeperConnectionLoss(refusals.sort().join('; '), false);
  }

  get id(): bigint {
    return this.ticket.id;
  }

  /** What the servers made of the time-out that was asked for. */
  get timeoutMs(): number {
    return this.ticket.timeoutMs;
  }

  /** The server that it is connected to. */
  get host(): Host | undefined {
    return this.connection?.host;
  }

  call<T>(request: Request<T>): Promise<T> {
    if (this.connection) return this.connection.send(request);
    return this.connected().then((connection) => connection.send(request));
  }

  /**
   * Calls back once when something happens to the node, or nothing can be heard any more. To be asked for in the same turn
   * as the request that sets the watch.
   */
  watch(path: string, listener: WatchListener): void {
    const listeners = this.watchers.get(path);
    if (listeners) listeners.add(listener);
    else this.watchers.set(path, new Set([listener]));
  }

  /** @returns whether nobody is left who listens there */
  unwatch(path: string, listener: WatchListener): boolean {
    const listeners = this.watchers.get(path);
    if (listeners?.delete(listener) && listeners.size === 0) this.watchers.delete(path);
    return !this.watchers.has(path);
  }

  /** Ends it at the servers as well, with all its nodes. */
  async close(): Promise<void> {
    const { connection } = this;
    // whatever comes of it, the servers end it at its time-out
    if (!this.end && connection)
      await within(this.options.clock, CLOSE_TIMEOUT_MS, connection.send(closeSession())).catch(
        () => undefined,
      );
    this.disconnect();
  }

  /** Lets the servers end it at its time-out; what it has there stays until then. */
  disconnect(): void {
    this.finish(new ZookeeperConnectionLoss('the session was closed', false));
  }

  private finish(reason: Error): void {
    if (this.end) return;
    this.end = reason;
    this.ending.abort();
    this.connection?.close(reason);
    this.wakeUp?.();
    for (const pending of this.waiting) this.giveUp(pending, reason);
  }

  private connected(): Promise<Connection> {
    if (this.end) return Promise.reject(this.end);
    return new Promise((resolve, reject) => {
      const giveUp = (): void =>
        this.giveUp(
          pending,
          new ZookeeperConnectionLoss(`there is no connection: ${this.lastError.message}`, false),
        );
      const pending: PendingCall = {
        resolve,
        reject,
        timer: this.options.clock.setTimer(giveUp, RECONNECT_WAIT_MS),
      };
      this.waiting.add(pending);
    });
  }

  private giveUp(pending: PendingCall, reason: Error): void {
    this.waiting.delete(pending);
    pending.timer.clear();
    pending.reject(reason);
  }

  /** @param round of all hosts: each gives them more time, for those that are far away */
  private connect(host: Host, round: number): Promise<Connection> {
    const { options, ticket } = this;
    const shareMs = Math.max(MIN_ATTEMPT_MS, ticket.timeoutMs / 3 / options.hosts.length);
    // without a session there is none to lose
    const limitMs = ticket.id === 0n ? MAX_ATTEMPT_MS : Math.min(MAX_ATTEMPT_MS, shareMs * 2 ** round);
    const listener = {
      onEvent: (path: string, isGone: boolean) => this.notify(path, isGone),
      onCommitted: (sentAtMs: number) => void (this.committedAtMs = sentAtMs),
      onEnd: (reason: Error) => this.onEnd(host, reason),
    };
    return Connection.open(host, options, ticket, this.lastZxid, limitMs, listener, this.ending.signal);
  }

  private use(connection: Connection): void {
    this.ticket = connection.ticket;
    this.connection = connection;
    this.usedAtMs = this.options.clock.now();
    for (const pending of this.waiting) {
      pending.timer.clear();
      pending.resolve(connection);
    }
    this.waiting.clear();
  }

  private onEnd(host: Host, reason: Error): void {
    const { connection } = this;
    // it ended before it was used
    if (!connection) return;
    this.lastZxid = connection.lastZxid;
    this.connection = undefined;
    const isBrief = this.options.clock.now() - this.usedAtMs < BRIEF_MS;
    this.briefInARow = isBrief ? this.briefInARow + 1 : 0;
    this.lastError = new Error(`${nameOf(host)}: ${reason.message}`);
    const isAuthFailure = isRejection(reason, Code.authFailed);
    if (isAuthFailure) this.finish(reason);
    // whoever watches has to look: what happens from here on is not told
    for (const path of this.watchers.keys()) this.notify(path, false);
    if (isAuthFailure) this.listener.onExpired();
    else if (!this.end) void this.resume(host);
  }

  /** Goes on at another server, until one says that it is too late. */
  private async resume(last: Host): Promise<void> {
    const { hosts } = this.options;
    // the one that we come from is the last to be asked
    const order = [...shuffled(hosts.filter((host) => host !== last)), last];
    // a server that accepts us and hangs up again is no better than one that is away
    if (this.briefInARow > 1) await this.pause(Math.min(this.briefInARow - 1, MAX_BACKOFF_ROUND));
    for (let attempt = 0; !this.end; attempt++) {
      const round = Math.floor(attempt / order.length);
      if (attempt > 0 && attempt % order.length === 0) await this.pause(round);
      if (this.end) return;
      const host = order[attempt % order.length] ?? last;
      const connection = await this.connect(host, round).catch(async (error: unknown) => {
        this.lastError = new Error(`${nameOf(host)}: ${messageOf(error)}`);
        // the first round is for a quick failover
        if (error instanceof ConnectionRejected && round > 0 && !this.end) await this.detectRollback(host);
      });
      if (!connection) continue;
      if (this.end) return connection.close(this.end);
      if (connection.ticket.id !== this.id) {
        connection.close(new Error('the session has expired'));
        this.finish(new ZookeeperRejection(Code.sessionExpired));
        return this.listener.onExpired();
      }
      if (!connection.isOpen) continue;
      this.use(connection);
      return this.listener.onResumed();
    }
  }

  /**
   * A server closes the connection of a client that has seen a later transaction than it has, without saying
   * why. After a wipe or restore every server does, so the session could neither resume nor expire.
   */
  private async detectRollback(host: Host): Promise<void> {
    const zxid = await committedZxid(host, this.options, this.ending.signal).catch(() => undefined);
    if (zxid === undefined || zxid >= this.lastZxid || this.end) return;
    this.lastZxid = zxid;
    this.listener.onRollback?.();
  }

  private pause(round: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.options.clock.setTimer(resolve, reconnectDelayMs(round));
      this.wakeUp = () => {
        timer.clear();
        resolve();
      };
    });
  }

  private notify(path: string, isGone: boolean): void {
    const listeners = this.watchers.get(path);
    if (!listeners) return;
    this.watchers.delete(path);
    for (const listener of listeners) listener(isGone);
  }
}

export function nameOf({ host, port }: Host): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

function shuffled<T>(items: readonly T[]): T[] {
  return items
    .map((item) => ({ item, at: Math.random() }))
    .sort((a, b) => a.at - b.at)
    .map(({ item }) => item);
}
