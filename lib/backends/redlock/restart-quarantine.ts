import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/time/clock.js';
import { canFailOver, type RedisNode } from '../redis/client/redis-client.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import { ServerIdentity } from './server-identity.js';

/** Keeps a restarted or failed-over node from voting until every vote that it may have lost has expired. */
export class RestartQuarantine {
  readonly identity: ServerIdentity;
  /** Since when each server is known to have kept its data. Keyed by socket, which a restart or failover replaces. */
  private readonly sinceMs = new WeakMap<object, number>();
  private readonly checks = new WeakMap<object, Promise<void>>();
  private readonly knownRunIds = new Set<string>();
  private hasStarted = false;
  /** The last time that a server was checked or allowed to vote. */
  private lastContactMs = -Infinity;

  /**
   * @param maxTtlMs maximum TTL of renewed locks
   * @param isDurable true if votes survive a restart
   * @param isReplicated true if votes survive a failover
   */
  constructor(
    private readonly connection: RedisConnection,
    readonly maxTtlMs: number,
    private readonly isDurable: boolean,
    private readonly isReplicated: boolean,
    peers: () => Iterable<ServerIdentity> = () => [],
  ) {
    this.identity = new ServerIdentity(connection, peers);
  }

  private get clock(): Clock {
    return this.connection.clock;
  }

  /** Identifies the server processes, regardless of their addresses. */
  get runIds(): ReadonlySet<string> {
    return this.knownRunIds;
  }

  /** Reads the uptime of all primaries. Rejects if one does not respond. */
  async start(): Promise<void> {
    await Promise.all(this.connection.servers.primaries().map((node) => this.check(node)));
    this.hasStarted = true;
  }

  /** Call after a reconnect. The next claim repeats a failed check. */
  recheck(): void {
    this.start().catch(() => undefined);
  }

  /** Returns an error if the server of this key is known to count for another node. */
  conflict(key: string): BackendError | undefined {
    return this.identity.conflict(this.connection.servers.nodeOf(key));
  }

  /** Identifies the server of this key if the connection is new, and rejects if it counts for another node. */
  async assertDistinct(key: string): Promise<void> {
    const node = this.connection.servers.nodeOf(key);
    if (!node?.stream) return;
    // twice, because a client with an offline queue may send the first request over its next socket
    for (let n = 0; n < 2 && !this.sinceMs.has(node.stream); n++)
      await this.check(node).catch(() => undefined);
    if (!this.sinceMs.has(node.stream))
      throw new BackendError('its server could not be identified', 'unknown');
    const conflict = this.identity.conflict(node);
    if (conflict) throw new BackendError(conflict.message, 'unknown');
  }

  /**
   * Returns why the node cannot vote on this key, or undefined if it can.
   *
   * @param keyAgeMs no vote on the key can be older, apart from clock skew of up to `maxTtl`
   */
  refusal(key: string, ttlMs: number, keyAgeMs = Infinity): BackendError | undefined {
    const node = this.connection.servers.nodeOf(key);
    const stream = node?.stream;
    // The request itself will report the missing connection.
    if (!stream) return undefined;
    const sinceMs = this.sinceMs.get(stream);
    if (sinceMs === undefined) {
      this.check(node).catch(() => undefined);
      return new BackendError('its uptime is being checked', 'denied');
    }
    const conflict = this.identity.conflict(node);
    if (conflict) return conflict;
    const nowMs = this.clock.now();
    if (this.leftMs(sinceMs, Math.min(ttlMs, keyAgeMs + this.maxTtlMs), nowMs) <= 0) {
      this.lastContactMs = nowMs;
      return undefined;
    }
    const leftMs = this.leftMs(sinceMs, ttlMs, nowMs);
    const isLong = ttlMs > this.maxTtlMs;
    const scope = !isLong
      ? ''
      : keyAgeMs === Infinity
        ? ' on a lock longer than maxTtl'
        : ' on a tick that was due before its quarantine ended';
    return new BackendError(
      `it may have lost votes in a restart, so it does not vote for another ${Math.ceil(leftMs / 1000)} s${scope}`,
      'denied',
      // Retries of such a tick would only hold up the later ones, which are accepted.
      { isFinal: (isLong && keyAgeMs !== Infinity) || undefined },
    );
  }

  /** Time until all servers may vote. */
  get waitMs(): number {
    const leftMs = this.connection.servers.primaries().map(({ stream }) => {
      const sinceMs = stream && this.sinceMs.get(stream);
      return sinceMs === undefined ? 0 : this.leftMs(sinceMs, 0);
    });
    return Math.max(0, ...leftMs);
  }

  private leftMs(sinceMs: number, ttlMs: number, nowMs = this.clock.now()): number {
    return sinceMs + Math.max(ttlMs, this.maxTtlMs) - nowMs;
  }

  private check(node: RedisNode): Promise<void> {
    const { stream } = node;
    if (!stream) return Promise.resolve();
    let check = this.checks.get(stream);
    if (!check) {
      check = this.readUptime(node, stream);
      this.checks.set(stream, check);
      check.catch(() => this.checks.delete(stream));
    }
    return check;
  }

  private async readUptime(node: RedisNode, stream: object): Promise<void> {
    const sentAtMs = this.clock.now();
    const text = await node.info();
    if (node.stream !== stream) return;
    // A loading server cannot vote yet, and reports AOF as disabled.
    if (/^loading:1/m.test(text)) throw new Error('it is still loading its data');
    const runId = /^run_id:(\w+)/m.exec(text)?.[1] ?? '';
    // Uptime is a difference of whole seconds, so it can be one too high.
    const upS = Math.max(0, Number(/^uptime_in_seconds:(\d+)/m.exec(text)?.[1] ?? 0) - 1);
    const startedMs = this.clock.now() - upS * 1000;
    const hasAof = !/^aof_enabled:0/m.test(text);
    const isNew = !this.knownRunIds.has(runId);
    // A replica that acknowledged every vote has lost none.
    const mayBeAnother = isNew && !this.isReplicated && (this.hasStarted || this.canFailOver);
    // A server whose uptime overlaps its predecessor's has a different AOF.
    const isRestarted = !this.canFailOver && startedMs >= this.lastContactMs;
    const isTrusted = this.isDurable && hasAof && (!mayBeAnother || isRestarted);
    // A former primary that is promoted again has missed votes.
    if (isNew && this.hasStarted) this.knownRunIds.clear();
    this.identity.record(stream, runId);
    this.knownRunIds.add(runId);
    this.lastContactMs = Math.max(this.lastContactMs, sentAtMs);
    this.sinceMs.set(stream, isTrusted ? -Infinity : mayBeAnother ? sentAtMs : startedMs);
  }

  private get canFailOver(): boolean {
    return canFailOver(this.connection.client);
  }
}
