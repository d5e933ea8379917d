/** Receives wake-up notifications from a Redis Cluster. */
import type { Clock, Timer } from '../../../common/time/clock.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { closeClient } from '../client/create-client.js';
import {
  knownOptions,
  type KnownOptions,
  type RedisCluster,
  type RedisNode,
} from '../client/redis-client.js';
import { sendHeartbeat } from '../client/stalled-connection-monitor.js';
import {
  unsubscribeQuietly,
  subscriberConnection,
  type Subscription,
  type Listener,
} from './subscription.js';
import { evictOldest } from '../../../common/collections/evict-oldest.js';
import { forgetSubscription, usesResp3 } from '../client/driver-internals.js';

/** Copies of a message arrive within milliseconds of each other. */
const DEDUPLICATION_WINDOW = 4_096;

interface NodeSubscription {
  readonly client: RedisNode;
  /** False if the connection also carries commands. */
  readonly isDedicated: boolean;
  readonly onClose: () => void;
}

/**
 * Subscribes on every primary and delivers each message once. One node would suffice, but the cluster bus delays
 * messages sent in quick succession (ADR 9). It also survives the loss of a node.
 */
export class ClusterSubscription implements Subscription {
  readonly shared = false;
  private readonly subscriptions = new Map<RedisNode, NodeSubscription>();
  private readonly initialPassword: KnownOptions['password'];
  private attempts = 0;
  private timer: Timer | undefined;
  private wasLost = false;
  private isDenied = false;
  private closed = false;
  /** Recent messages, for deduplication. */
  private readonly recent = new Set<string>();
  private readonly onMessage = (channel: string, message: string): void => {
    if (channel !== this.listener.channel || this.recent.has(message)) return;
    this.recent.add(message);
    evictOldest(this.recent, DEDUPLICATION_WINDOW);
    this.listener.receive(message);
  };

  constructor(
    private readonly cluster: RedisCluster,
    private readonly listener: Listener,
    private readonly clock: Clock,
  ) {
    this.initialPassword = knownOptions(cluster).redisOptions?.password;
  }

  connections(): readonly RedisNode[] {
    return [...this.subscriptions.values()].flatMap(({ client, isDedicated }) =>
      isDedicated ? [client] : [],
    );
  }

  open(): Promise<void> {
    return this.listen();
  }

  refresh(): void {
    this.listener.wakeAll();
    this.connections().forEach(sendHeartbeat);
    void this.listen();
  }

  async close(): Promise<void> {
    this.closed = true;
    this.timer?.clear();
    const ended = [...this.subscriptions].map(([node, entry]) => this.end(node, entry));
    await Promise.all(ended);
  }

  /** Subscribes on each reachable primary that has no subscription yet. */
  private async listen(): Promise<void> {
    if (this.closed) return;
    const ready = this.cluster.nodes('master').filter(({ status }) => status === 'ready');
    const fresh = ready.filter((node) => !this.subscriptions.has(node));
    const subscribed = await Promise.all(fresh.map((node) => this.listenTo(node)));
    this.dropStaleNodes();
    if (this.subscriptions.size === 0 && !this.isDenied) return this.scheduleRetry();
    if (!this.wasLost || !subscribed.includes(true)) return;
    this.wasLost = false;
    this.listener.restored();
  }

  private async listenTo(node: RedisNode): Promise<boolean> {
    const isDedicated = !usesResp3(node);
    const client = isDedicated
      ? subscriberConnection(node, { retryStrategy: null }, () => this.loginOf(node))
      : node;
    const entry: NodeSubscription = { client, isDedicated, onClose: () => this.onLost(node, entry) };
    // The command connections report the same errors.
    if (isDedicated) client.on('error', () => undefined);
    this.subscriptions.set(node, entry);
    client.on('message', this.onMessage);
    try {
      if (isDedicated) await client.connect();
      await client.subscribe(this.listener.channel);
    } catch (error) {
      const refused = client.status === 'ready';
      if (this.subscriptions.get(node) === entry) this.onLost(node, entry, refused);
      if (isDedicated) void closeClient(client);
      if (refused) this.reportDenied(error);
      return false;
    }
    if (this.closed || this.subscriptions.get(node) !== entry) return false;
    client.on('close', entry.onClose);
    this.attempts = 0;
    this.isDenied = false;
    return true;
  }

  /** A connected node keeps its first password if the application renews only that of the cluster. */
  private loginOf(node: RedisNode): KnownOptions {
    const { redisOptions = {} } = knownOptions(this.cluster);
    const own = knownOptions(node);
    if (redisOptions.password === this.initialPassword) return own;
    return { username: own.username ?? null, ...redisOptions };
  }

  /** Closes the subscriptions on demoted primaries and on node clients that the cluster client has discarded. */
  private dropStaleNodes(): void {
    const current = new Set(this.cluster.nodes('master'));
    const former = [...this.subscriptions].filter(([node]) => !current.has(node));
    // Keep them if there are no others.
    if (former.length < this.subscriptions.size)
      for (const [node, entry] of former) void this.end(node, entry);
  }

  private onLost(node: RedisNode, entry: NodeSubscription, refused = false): void {
    this.forget(node, entry);
    this.wasLost = true;
    if (!refused) this.scheduleRetry();
  }

  private forget(node: RedisNode, { client, isDedicated, onClose }: NodeSubscription): void {
    if (!isDedicated) forgetSubscription(client, this.listener.channel);
    client.off('message', this.onMessage);
    client.off('close', onClose);
    this.subscriptions.delete(node);
  }

  private async end(node: RedisNode, entry: NodeSubscription): Promise<void> {
    this.forget(node, entry);
    const { client, isDedicated } = entry;
    if (isDedicated) await closeClient(client);
    else if (client.status === 'ready') void unsubscribeQuietly(client, this.listener.channel);
  }

  /** Reports once, since all nodes deny the same user. */
  private reportDenied(error: unknown): void {
    if (this.isDenied) return;
    this.isDenied = true;
    this.listener.denied(error);
  }

  private scheduleRetry(): void {
    if (this.closed || this.timer) return;
    const again = (): void => {
      this.timer = undefined;
      void this.listen();
    };
    this.timer = this.clock.setTimer(again, reconnectDelayMs(++this.attempts), true);
  }
}
