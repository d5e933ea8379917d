/** Adapts a node-redis Sentinel client to the ioredis interface. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { NodeRedisSentinel, NodeRedisSentinelOptions, NodeRedisSingle } from './node-redis-client.js';
import { knownOptionsOf, NodeRedisAdapter, type DuplicateOptions } from './node-redis-adapter.js';
import { optionsOf, primaryOf } from '../driver-internals.js';

const RETRY_DELAY_MS = 50;
/** Number of lookups that must return the former primary before it is accepted. */
const MAX_RECHECKS = 20;

/**
 * Sends commands directly to the current primary's connection. The Sentinel client would queue them during a failover
 * and retry those that fail.
 */
export class NodeRedisSentinelAdapter extends NodeRedisAdapter {
  private isSearching = false;
  private isDetached = false;
  private readonly onTopology = (change: unknown): void => {
    if ((change as { readonly type?: string }).type === 'MASTER_CHANGE') void this.findPrimary();
  };
  private readonly onSentinelError = (error: unknown): void => {
    if (this.listenerCount('error') > 0) this.emit('error', error);
  };

  constructor(private readonly sentinels: NodeRedisSentinel) {
    super(undefined, knownOptionsOfSentinels(optionsOf(sentinels)));
    sentinels.on('topology-change', this.onTopology);
    sentinels.on('error', this.onSentinelError);
    this.wasOpen = sentinels.isOpen;
    if (this.wasOpen) void this.findPrimary();
  }

  override get status(): string {
    if (!this.sentinels.isOpen) return this.wasOpen ? 'end' : 'wait';
    if (this.isSearching) return 'reconnecting';
    return this.client?.isReady ? 'ready' : 'connect';
  }

  /** Address of the current primary. */
  get peer(): string {
    const { host, port } = this.client?.options?.socket ?? {};
    return `${host}:${port}`;
  }

  override async connect(): Promise<void> {
    await this.sentinels.connect();
    this.wasOpen = true;
    await this.findPrimary();
  }

  /** A user-supplied client stays open; reconnecting only looks up the primary again. */
  override disconnect(reconnect = false): void {
    if (reconnect) void this.findPrimary(true);
  }

  /** Long-lived connections follow failovers; probes go to the current primary. */
  override duplicate(settings: DuplicateOptions = {}): NodeRedisAdapter {
    const isLongLived = settings.host === undefined && settings.retryStrategy;
    return isLongLived
      ? new PrimaryFollower(() => this.duplicateClient(settings))
      : super.duplicate(settings);
  }

  override detach(): void {
    this.isDetached = true;
    this.sentinels.off('topology-change', this.onTopology);
    this.sentinels.off('error', this.onSentinelError);
    super.detach();
  }

  /** @param forceLookup true if the current primary is probably stale */
  private async findPrimary(forceLookup = false): Promise<void> {
    if (this.isSearching) return;
    this.isSearching = true;
    let rechecks = forceLookup ? MAX_RECHECKS : 0;
    let found: NodeRedisSingle | undefined;
    while (!this.isDetached && this.sentinels.isOpen) {
      found = await primaryOf<NodeRedisSingle>(this.sentinels, forceLookup).catch(() => undefined);
      if (found && (found !== this.client || rechecks-- === 0)) break;
      await sleep(RETRY_DELAY_MS);
    }
    this.isSearching = false;
    if (!found || this.isDetached) return;
    super.detach();
    this.attach(found);
    if (found.isReady) this.emit('ready');
  }
}

/** An additional connection that targets the current primary on each forced reconnect. */
class PrimaryFollower extends NodeRedisAdapter {
  constructor(private readonly createClient: () => NodeRedisSingle) {
    super(createClient());
  }

  /** Counts as connected while retrying, so that a failover redirects it from a dead primary. */
  override get status(): string {
    return super.status === 'connecting' ? 'connect' : super.status;
  }

  override disconnect(reconnect = false): void {
    if (!reconnect) return super.disconnect();
    this.detach();
    if (this.client?.isOpen) this.client.destroy();
    const client = this.createClient();
    this.attach(client);
    client.connect().catch(() => undefined);
  }
}

function knownOptionsOfSentinels(options: NodeRedisSentinelOptions): NodeRedisAdapter['options'] {
  const { name, sentinelRootNodes = [], sentinelClientOptions, nodeClientOptions, nodeAddressMap } = options;
  const { username, password, socket } = sentinelClientOptions ?? {};
  return {
    ...knownOptionsOf({ ...nodeClientOptions, ...(options.keyPrefix && { keyPrefix: options.keyPrefix }) }),
    name: name ?? 'the primary',
    sentinels: sentinelRootNodes,
    sentinelUsername: username ?? null,
    sentinelPassword: password ?? null,
    ...(socket?.tls && { sentinelTLS: socket }),
    natMap: nodeAddressMap,
  };
}
