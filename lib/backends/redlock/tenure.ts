import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/clock.js';
import { canFailOver, type RedisNode } from '../redis/client/redis-client.js';
import type { RedisConnection } from '../redis/client/redis-connection.js';
import { ServerIdentity } from './server-identity.js';

/**
 * What a node remembers. One that was restarted, or replaced in a fail-over, may have forgotten votes that count still. So it
 * votes for a claim only when nothing that it may have forgotten can last any longer.
 */
export class Tenure {
  readonly identity: ServerIdentity;
  /**
   * Since when a server has forgotten nothing, as far as that can be seen from here. By socket: one that is restarted, or
   * replaced, is behind another connection.
   */
  private readonly sinceMs = new WeakMap<object, number>();
  private readonly looks = new WeakMap<object, Promise<void>>();
  private readonly known = new Set<string>();
  private hasBegun = false;
  /** When there was last something to remember, for whoever was there then. */
  private heardMs = -Infinity;

  /**
   * @param longestTtlMs of all locks that are renewed
   * @param isDurable whether a server that comes back remembers all that it said
   * @param isReplicated whether whoever takes over in a fail-over does
   */
  constructor(
    private readonly connection: RedisConnection,
    private readonly longestTtlMs: number,
    private readonly isDurable: boolean,
    private readonly isReplicated: boolean,
    peers: () => Iterable<ServerIdentity> = () => [],
  ) {
    this.identity = new ServerIdentity(connection, peers);
  }

  private get clock(): Clock {
    return this.connection.clock;
  }

  /** The processes that keep the votes; a server that is known by two names has one. */
  get runIds(): ReadonlySet<string> {
    return this.known;
  }

  /** Looks at all servers that are there. Rejects when one does not say how long it has been up. */
  async begin(): Promise<void> {
    await Promise.all(this.connection.servers.primaries().map((node) => this.look(node)));
    this.hasBegun = true;
  }

  /** After a reconnection; whoever cannot be asked is asked by the next claim. */
  lookAgain(): void {
    this.begin().catch(() => undefined);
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
      await this.look(node).catch(() => undefined);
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
  obstacle(key: string, ttlMs: number, keyAgeMs = Infinity): BackendError | undefined {
    const node = this.connection.servers.nodeOf(key);
    const stream = node?.stream;
    // who cannot be reached says so himself
    if (!stream) return undefined;
    const sinceMs = this.sinceMs.get(stream);
    if (sinceMs === undefined) {
      this.look(node).catch(() => undefined);
      return new BackendError('its uptime is being checked', 'denied');
    }
    const conflict = this.identity.conflict(node);
    if (conflict) return conflict;
    const nowMs = this.clock.now();
    if (this.leftMs(sinceMs, Math.min(ttlMs, keyAgeMs + this.longestTtlMs), nowMs) <= 0) {
      this.heardMs = nowMs;
      return undefined;
    }
    const leftMs = this.leftMs(sinceMs, ttlMs, nowMs);
    const isLong = ttlMs > this.longestTtlMs;
    const scope = !isLong
      ? ''
      : keyAgeMs === Infinity
        ? ' on a lock longer than maxTtl'
        : ' on a tick that was due before its quarantine ended';
    return new BackendError(
      `it may have lost votes in a restart, so it does not vote for another ${Math.ceil(leftMs / 1000)} s${scope}`,
      'denied',
    );
  }

  /** How long it takes until all servers vote. */
  get waitMs(): number {
    const leftMs = this.connection.servers.primaries().map(({ stream }) => {
      const sinceMs = stream && this.sinceMs.get(stream);
      return sinceMs === undefined ? 0 : this.leftMs(sinceMs, 0);
    });
    return Math.max(0, ...leftMs);
  }

  private leftMs(sinceMs: number, ttlMs: number, nowMs = this.clock.now()): number {
    return sinceMs + Math.max(ttlMs, this.longestTtlMs) - nowMs;
  }

  private look(node: RedisNode): Promise<void> {
    const { stream } = node;
    if (!stream) return Promise.resolve();
    let look = this.looks.get(stream);
    if (!look) {
      look = this.ask(node, stream);
      this.looks.set(stream, look);
      look.catch(() => this.looks.delete(stream));
    }
    return look;
  }

  private async ask(node: RedisNode, stream: object): Promise<void> {
    const askedAtMs = this.clock.now();
    const text = await node.info();
    if (node.stream !== stream) return;
    // it votes for nobody yet, and says meanwhile that it keeps no log
    if (/^loading:1/m.test(text)) throw new Error('it is still loading its data');
    const runId = /^run_id:(\w+)/m.exec(text)?.[1] ?? '';
    // it subtracts two times in whole seconds, which may be one too many
    const upS = Math.max(0, Number(/^uptime_in_seconds:(\d+)/m.exec(text)?.[1] ?? 0) - 1);
    const startedMs = this.clock.now() - upS * 1000;
    const keepsLog = !/^aof_enabled:0/m.test(text);
    const isNew = !this.known.has(runId);
    // replicas that confirm each vote know them all
    const mayBeAnother = isNew && !this.isReplicated && (this.hasBegun || this.canFailOver);
    // whoever was up beside the one before him has a log of his own
    const isRestarted = !this.canFailOver && startedMs >= this.heardMs;
    const isTrusted = this.isDurable && keepsLog && (!mayBeAnother || isRestarted);
    // one that was replaced, and takes over again, has missed votes
    if (isNew && this.hasBegun) this.known.clear();
    this.identity.record(stream, runId);
    this.known.add(runId);
    this.heardMs = Math.max(this.heardMs, askedAtMs);
    this.sinceMs.set(stream, isTrusted ? -Infinity : mayBeAnother ? askedAtMs : startedMs);
  }

  /** Whether another server may take the place of this one. */
  private get canFailOver(): boolean {
    return canFailOver(this.connection.client);
  }
}
