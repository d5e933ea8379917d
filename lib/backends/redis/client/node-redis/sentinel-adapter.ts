/** Adapts a user-supplied node-redis Sentinel client to the ioredis interface. */
import { realDelay } from '../../../../common/async/native-scheduling.js';
import type { Clock } from '../../../../common/time/clock.js';
import { knownOptionsOfSentinels, type DuplicateOptions } from './duplicate-options.js';
import type { NodeRedisSentinel, NodeRedisSingle } from './node-redis-client.js';
import { NodeRedisAdapter } from './node-redis-adapter.js';
import type { OwnedConnection } from './owned-connection.js';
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
  private readonly onSentinelError = (error: unknown): void => this.emitError(error);

  constructor(
    private readonly sentinels: NodeRedisSentinel,
    clock: Clock,
  ) {
    super(undefined, clock, knownOptionsOfSentinels(optionsOf(sentinels)));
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

  override async connect(): Promise<void> {
    await this.sentinels.connect();
    this.wasOpen = true;
    await this.findPrimary();
  }

  /** A user-supplied client stays open; reconnecting only looks up the primary again. */
  override disconnect(reconnect = false): void {
    if (reconnect) void this.findPrimary(true);
  }

  /** Follows failovers, unless the settings name a server. */
  override duplicate(settings: DuplicateOptions = {}): OwnedConnection {
    return super.duplicate(settings, () => {
      const { remoteAddress: host, remotePort: port } = this.stream;
      return host === undefined || port === undefined ? undefined : { host, port };
    });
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
      await realDelay(RETRY_DELAY_MS);
    }
    this.isSearching = false;
    if (!found || this.isDetached) return;
    super.detach();
    this.attach(found);
    if (found.isReady) this.emit('ready');
  }
}
