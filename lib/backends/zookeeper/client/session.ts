/** A ZooKeeper session that survives reconnections and failovers. */
import { backoffMs } from '../../../common/time/backoff.js';
import type { Timer } from '../../../common/time/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { setResponseTimer, within } from '../../../common/time/timeouts.js';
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

export interface SessionOptions extends TransportOptions {
  readonly hosts: readonly Host[];
  readonly timeoutMs: number;
}

export interface SessionListener {
  /** The session continues on a new connection. */
  onResumed(): void;
  /** The session has expired, or cannot be resumed and loses its nodes at its timeout. */
  onExpired(): void;
  /** The ensemble has lost transactions that this session had seen. */
  onRollback?(): void;
}

/** @param isGone true if the node was deleted; otherwise its state is unknown */
export type WatchListener = (isGone: boolean) => void;

/** Calls wait this long for a reconnection, which hides short interruptions. */
const RECONNECT_WAIT_MS = 500;
const MIN_ATTEMPT_MS = 250;
const MAX_ATTEMPT_MS = 2_000;
const CLOSE_TIMEOUT_MS = 500;
/** A shorter-lived connection counts as a failed attempt. */
const BRIEF_MS = 1_000;
/** Caps the backoff after short-lived connections. */
const MAX_BACKOFF_ROUND = 4;

interface PendingCall {
  readonly resolve: (connection: Connection) => void;
  readonly reject: (error: Error) => void;
  readonly timer: Timer;
}

/** States: connected ⇄ reconnecting, then ended. Every call settles, at the latest when its connection closes. */
export class Session {
  private connection: Connection | undefined;
  private readonly waiting = new Set<PendingCall>();
  private readonly watchers = new Map<string, Set<WatchListener>>();
  private lastZxid = 0n;
  /**
   * The send time of the last committed request. The session lasts at least its timeout from then. Reads and `sync`
   * prove nothing, because a deposed leader answers them for a while.
   */
  committedAtMs = -Infinity;
  private usedAtMs = 0;
  private briefInARow = 0;
  /** Aborts the connection attempt in flight. */
  private readonly ending = new AbortController();
  private end: Error | undefined;
  private wakeUp: (() => void) | undefined;
  private lastError: Error = new Error('there is no connection yet');

  private constructor(
    private readonly options: SessionOptions,
    private ticket: SessionTicket,
    private readonly listener: SessionListener,
  ) {}

  /**
   * Opens a session on the first server that accepts it.
   *
   * @throws ZookeeperConnectionLoss with the error of each server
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

  /** The negotiated timeout. */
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
   * Calls the listener once, on an event or a disconnection. Call in the same tick as the request that sets the watch.
   */
  watch(path: string, listener: WatchListener): void {
    const listeners = this.watchers.get(path);
    if (listeners) listeners.add(listener);
    else this.watchers.set(path, new Set([listener]));
  }

  /** @returns true if the path has no listeners left */
  unwatch(path: string, listener: WatchListener): boolean {
    const listeners = this.watchers.get(path);
    if (listeners?.delete(listener) && listeners.size === 0) this.watchers.delete(path);
    return !this.watchers.has(path);
  }

  /** Ends the session on the server, which deletes its ephemeral nodes. */
  async close(): Promise<void> {
    const { connection } = this;
    // If this fails, the session expires at its timeout.
    if (!this.end && connection)
      await within(this.options.clock, CLOSE_TIMEOUT_MS, connection.send(closeSession())).catch(
        () => undefined,
      );
    this.disconnect();
  }

  /** Leaves the session and its nodes to expire. */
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
        timer: setResponseTimer(this.options.clock, giveUp, RECONNECT_WAIT_MS),
      };
      this.waiting.add(pending);
    });
  }

  private giveUp(pending: PendingCall, reason: Error): void {
    this.waiting.delete(pending);
    pending.timer.clear();
    pending.reject(reason);
  }

  /** @param round the number of passes over all hosts; each allows more time, for distant servers */
  private connect(host: Host, round: number): Promise<Connection> {
    const { options, ticket } = this;
    const shareMs = Math.max(MIN_ATTEMPT_MS, ticket.timeoutMs / 3 / options.hosts.length);
    // A new session cannot expire during a slow attempt.
    const limitMs =
      ticket.id === 0n ? MAX_ATTEMPT_MS : backoffMs({ initialMs: shareMs, maxMs: MAX_ATTEMPT_MS }, round);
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
    // Watches are lost with the connection, so listeners must read again.
    for (const path of this.watchers.keys()) this.notify(path, false);
    if (isAuthFailure) this.listener.onExpired();
    else if (!this.end) void this.resume(host);
  }

  /** Tries the servers in rotation until one resumes the session or reports it expired. */
  private async resume(last: Host): Promise<void> {
    const { hosts } = this.options;
    // The server that just failed is tried last.
    const order = [...shuffled(hosts.filter((host) => host !== last)), last];
    // Also backs off from servers that accept and then disconnect.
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
