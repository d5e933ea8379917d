import { BackendError } from '../../../spi/backend-error.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import { FailoverMonitor } from './failover-monitor.js';
import { fenceName, lockName, prefixOf } from '../operations/key-names.js';
import { probeHealth, healthOf, downStatus, PROBE_OPTIONS, type HealthCheck } from './node-health.js';
import { OutageReporter } from '../client/outage-reporter.js';
import { addressOf, isSentinelClient, keyPrefixOf, type RedisNode } from '../client/redis-client.js';
import { ServerSubscription, type Subscription, type Listener } from '../notifications/subscription.js';
import type { RedisServers } from './redis-servers.js';
import { sentinelHealth } from './sentinel-health.js';
import { PROBE_KEY, canAccessTogether } from './key-access-probe.js';
import { SlotFences } from './slot-fences.js';
import { slotOf } from './slots.js';
import { checkServer } from './server-checks.js';
import { failedCommandOf } from '../client/driver-internals.js';

/** Minimum interval between reconnects to an address that led to a replica. */
const DEMOTED_RECONNECT_MS = 1_000;
/** The messages of a timeout, and of a node-redis connection that the stall monitor has given up. */
const UNANSWERED = /no response within|has not responded/;
/** Only the application can replace the connection of its client. */
const CLIENT_REMEDIES = {
  demoted: 'make the supplied client reconnect after a READONLY error (`reconnectOnError` in ioredis)',
  silent: 'make the supplied client close dead connections (`socketTimeout`)',
  disconnected: 'make the supplied client keep reconnecting (`retryStrategy` or `reconnectStrategy`)',
} as const;

/** The topology with one primary at a time: a fixed address, or the server that the Sentinels name. */
export class SinglePrimary implements RedisServers {
  readonly address: string;
  readonly redirects = false;
  private readonly outage: OutageReporter;
  private onChange: (() => void) | undefined;
  private failover: FailoverMonitor | undefined;
  private lost = false;
  private reconnectedAtMs = -Infinity;
  /** One at a time, because a client may resend it until it reaches a primary. */
  private probeWrite: Promise<unknown> | undefined;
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

  /** Reconnects, because the Sentinels or the same address may lead to the new primary by now. */
  onDemoted(): void {
    const { client, ownsClient } = this;
    if (client.status !== 'ready') return;
    const nowMs = this.context.clock.now();
    if (!isSentinelClient(client) && (!ownsClient || nowMs < this.reconnectedAtMs + DEMOTED_RECONNECT_MS))
      return;
    this.reconnectedAtMs = nowMs;
    client.disconnect(true);
  }

  async health(check: HealthCheck): Promise<readonly NodeHealth[]> {
    const { client } = this;
    const [primary, others] = await Promise.all([
      client.status === 'ready' ? this.healthOfConnection(check) : this.diagnoseDisconnect(check),
      isSentinelClient(client) ? sentinelHealth(client, check) : [],
    ]);
    return [primary, ...others];
  }

  /** Leaves a replica as a refused request would. An instance that is not ready gets no requests. */
  private async healthOfConnection(check: HealthCheck): Promise<NodeHealth> {
    const { client, address } = this;
    const health = await healthOf(client, address, check);
    if (UNANSWERED.test(health.error ?? '')) return this.withRemedy(health, 'silent');
    if (health.state === 'down' || health.role === 'primary') return health;
    if (this.ownsClient || isSentinelClient(client)) {
      this.onDemoted();
      return rejectsWrites(health);
    }
    this.provokeRefusal();
    return this.withRemedy(rejectsWrites(health), 'demoted');
  }

  /** Lets the client's `reconnectOnError` see the refusal. Where the write is accepted, it changes nothing. */
  private provokeRefusal(): void {
    this.probeWrite ??= this.client
      .eval("return redis.call('DEL', KEYS[1])", 1, lockName(PROBE_KEY))
      .catch(() => undefined)
      .finally(() => (this.probeWrite = undefined));
  }

  /** Opens a new connection to learn why the client is disconnected. */
  private async diagnoseDisconnect(check: HealthCheck): Promise<NodeHealth> {
    const { client, address } = this;
    const health = await probeHealth(client.duplicate(PROBE_OPTIONS), address, check);
    if (health.state === 'down') return health;
    if (health.role !== 'primary') return rejectsWrites(health);
    const reconnecting = downStatus(
      address,
      'it responds, but this process is still reconnecting',
      health.role,
    );
    return this.withRemedy(reconnecting, 'disconnected');
  }

  private withRemedy(health: NodeHealth, problem: keyof typeof CLIENT_REMEDIES): NodeHealth {
    if (this.ownsClient) return health;
    const remedy = `if this lasts, ${CLIENT_REMEDIES[problem]}, or pass redis() the address instead of the client`;
    return { ...health, error: `${health.error}; ${remedy}` };
  }
}

function rejectsWrites({ node, role }: NodeHealth): NodeHealth {
  return downStatus(node, `it is a ${role}, which rejects writes`, role);
}
