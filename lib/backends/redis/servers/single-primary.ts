import { BackendError } from '../../../spi/backend-error.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import { FailoverMonitor } from './failover-monitor.js';
import { fenceName, lockName, prefixOf } from '../operations/key-names.js';
import { HEALTH_TIMEOUT_MS, probeHealth, healthOf, downStatus, PROBE_OPTIONS } from './node-health.js';
import { OutageReporter } from '../client/outage-reporter.js';
import { addressOf, isSentinelClient, keyPrefixOf, type RedisNode } from '../client/redis-client.js';
import { ServerSubscription, type Subscription, type Listener } from '../notifications/subscription.js';
import type { RedisServers } from './redis-servers.js';
import { sentinelHealth } from './sentinel-health.js';
import { PROBE_KEY, canAccessTogether } from './key-access-probe.js';
import { SlotFences } from './slot-fences.js';
import { slotOf } from './slots.js';
import { checkServer } from './start-check.js';
import { failedCommandOf } from '../client/driver-internals.js';

/** The topology with one primary at a time: a fixed address, or the server that the Sentinels name. */
export class SinglePrimary implements RedisServers {
  readonly address: string;
  readonly redirects = false;
  private readonly outage: OutageReporter;
  private onChange: (() => void) | undefined;
  private failover: FailoverMonitor | undefined;
  private lost = false;
  /** For the most recent prefix; there is rarely more than one. */
  private cachedFenceName = { prefix: '', name: '' };
  /** Only set for a cluster behind a single address. */
  private fences: SlotFences | undefined;
  private readonly onClose = (): void => {
    this.lost = true;
  };
  private readonly onReady = (): void => {
    // An earlier listener may have left this server already.
    if (!this.lost || this.client.status !== 'ready') return;
    this.lost = false;
    this.onChange?.();
  };

  /** If SELECT fails after a reconnect, the client would silently continue in database 0. */
  private readonly onError = (error: Error): void => {
    if (failedCommandOf(error) === 'select') this.client.stream?.destroy(error);
  };

  constructor(
    private readonly client: RedisNode,
    private readonly context: BackendContext,
    private readonly ownsClient: boolean,
  ) {
    this.address = addressOf(client);
    this.outage = new OutageReporter(context, this.address);
  }

  primaries(): readonly RedisNode[] {
    return [this.client];
  }

  get isDivided(): boolean {
    return this.fences !== undefined;
  }

  async check(): Promise<readonly Error[]> {
    const { client, address } = this;
    const access = canAccessTogether(client, address, fenceName(PROBE_KEY));
    // Errors from the server check take precedence.
    access.catch(() => undefined);
    const warnings = await checkServer(client, address, 'standalone');
    if (await access) return warnings;
    this.fences = new SlotFences(keyPrefixOf(client));
    if (await canAccessTogether(client, address, this.fences.nameFor(PROBE_KEY))) return warnings;
    throw new BackendError(
      `Redis at ${address} cannot be used: it is a cluster that does not keep the keys of one lock together; use a non-clustered database.`,
      'denied',
    );
  }

  fenceName(key: string): string {
    if (this.fences) return this.fences.nameFor(key);
    if (this.cachedFenceName.prefix === '' || !key.startsWith(this.cachedFenceName.prefix)) {
      this.cachedFenceName = { prefix: `${prefixOf(key)}:`, name: fenceName(key) };
    }
    return this.cachedFenceName.name;
  }

  migrationKeys(): readonly string[] {
    return [];
  }

  nodeOf(): RedisNode {
    return this.client;
  }

  serverOf(): string {
    return this.address;
  }

  slotOf(key: string): number {
    return this.fences ? slotOf(keyPrefixOf(this.client) + lockName(key)) : 0;
  }

  watch(onChange: () => void): void {
    this.onChange = onChange;
    if (this.ownsClient) this.outage.watch(this.client, 'The connection');
    if (isSentinelClient(this.client)) this.failover = new FailoverMonitor(this.client);
    if (this.ownsClient) this.client.on('error', this.onError);
    this.client.on('close', this.onClose);
    this.client.on('ready', this.onReady);
  }

  async unwatch(): Promise<void> {
    this.client.off('close', this.onClose);
    this.client.off('ready', this.onReady);
    await this.failover?.stop();
  }

  subscribers(): readonly RedisNode[] {
    return this.failover?.subscribers ?? [];
  }

  subscription(listener: Listener): Subscription {
    return new ServerSubscription(this.client, listener, this.outage, this.ownsClient);
  }

  async health(limitMs = HEALTH_TIMEOUT_MS): Promise<readonly NodeHealth[]> {
    const { client, context } = this;
    const [primary, others] = await Promise.all([
      this.healthOfPrimary(limitMs),
      isSentinelClient(client) ? sentinelHealth(client, context.clock, limitMs) : [],
    ]);
    return [primary, ...others];
  }

  private async healthOfPrimary(limitMs: number): Promise<NodeHealth> {
    const { client, address, context } = this;
    const health =
      client.status === 'ready'
        ? await healthOf(client, address, context.clock, limitMs)
        : await this.diagnoseDisconnect(limitMs);
    if (health.state === 'down' || health.role === 'primary') return health;
    return downStatus(address, new Error(`it is a ${health.role}, which rejects writes`), health.role);
  }

  /** Opens a new connection to learn why the client is disconnected. */
  private async diagnoseDisconnect(limitMs: number): Promise<NodeHealth> {
    const { client, address, context } = this;
    const health = await probeHealth(client.duplicate(PROBE_OPTIONS), address, context.clock, limitMs);
    if (health.state === 'down') return health;
    return downStatus(address, new Error('it responds, but this process is still reconnecting'), health.role);
  }
}
