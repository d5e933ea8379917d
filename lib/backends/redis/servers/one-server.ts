import { BackendError } from '../../../spi/backend-error.js';
import type { BackendContext, NodeHealth } from '../../../spi/lock-backend.js';
import { FailoverWatch } from './failover-watch.js';
import { fenceName, lockName, prefixOf } from '../steps/key-names.js';
import { HEALTH_LIMIT_MS, healthByVisit, healthOf, isDown, VISIT } from './node-health.js';
import { OutageReporter } from '../client/outage-reporter.js';
import { addressOf, isSentinelClient, keyPrefixOf, type RedisNode } from '../client/redis-client.js';
import { ServerSubscription, type Subscription, type Listener } from '../wake-ups/subscription.js';
import type { RedisServers } from './redis-servers.js';
import { sentinelHealth } from './sentinel-health.js';
import { SAMPLE, takesTogether } from './key-rules.js';
import { SlotFences } from './slot-fences.js';
import { slotOf } from './slots.js';
import { checkServer } from './start-check.js';

/** One server at a time: the one at an address, or whichever the Sentinels call the primary. */
export class OneServer implements RedisServers {
  readonly address: string;
  readonly redirects = false;
  private readonly outage: OutageReporter;
  private changed: (() => void) | undefined;
  private failover: FailoverWatch | undefined;
  private lost = false;
  /** Of the prefix that was asked for last: nearly always there is but one. */
  private floor = { prefix: '', name: '' };
  /** Only where one script may not be on keys of two slots. */
  private fences: SlotFences | undefined;
  private readonly onClose = (): void => {
    this.lost = true;
  };
  private readonly onReady = (): void => {
    if (!this.lost) return;
    this.lost = false;
    this.changed?.();
  };

  /** Another server may be at the address by now, which lacks the database: the client would go on in 0. */
  private readonly onError = (error: Error): void => {
    if (isOfSelect(error)) this.client.stream?.destroy(error);
  };

  constructor(
    private readonly client: RedisNode,
    private readonly context: BackendContext,
    private readonly own: boolean,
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
    const asked = takesTogether(client, address, fenceName(SAMPLE));
    // what the server says of itself comes first
    asked.catch(() => undefined);
    const warnings = await checkServer(client, address, 'standalone');
    if (await asked) return warnings;
    this.fences = new SlotFences(keyPrefixOf(client));
    if (await takesTogether(client, address, this.fences.nameFor(SAMPLE))) return warnings;
    throw new BackendError(
      `Redis at ${address} cannot be used: it is a cluster that does not keep the keys of one lock together; use a non-clustered database.`,
      'denied',
    );
  }

  fenceName(key: string): string {
    if (this.fences) return this.fences.nameFor(key);
    if (this.floor.prefix === '' || !key.startsWith(this.floor.prefix)) {
      this.floor = { prefix: `${prefixOf(key)}:`, name: fenceName(key) };
    }
    return this.floor.name;
  }

  witnesses(): readonly string[] {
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

  watch(changed: () => void): void {
    this.changed = changed;
    if (this.own) this.outage.watch(this.client, 'The connection');
    if (isSentinelClient(this.client)) this.failover = new FailoverWatch(this.client);
    if (this.own) this.client.on('error', this.onError);
    this.client.on('close', this.onClose);
    this.client.on('ready', this.onReady);
  }

  async unwatch(): Promise<void> {
    this.client.off('close', this.onClose);
    this.client.off('ready', this.onReady);
    await this.failover?.stop();
  }

  subscription(listener: Listener): Subscription {
    return new ServerSubscription(this.client, listener, this.outage, this.own);
  }

  async health(limitMs = HEALTH_LIMIT_MS): Promise<readonly NodeHealth[]> {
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
        : await this.whyNotConnected(limitMs);
    if (health.state === 'down' || health.role === 'primary') return health;
    return isDown(address, new Error(`it is a ${health.role}, which rejects writes`), health.role);
  }

  /** Our own connection only knows that there is none; a new one is told why. */
  private async whyNotConnected(limitMs: number): Promise<NodeHealth> {
    const { client, address, context } = this;
    const health = await healthByVisit(client.duplicate(VISIT), address, context.clock, limitMs);
    if (health.state === 'down') return health;
    return isDown(address, new Error('it responds, but this process is still reconnecting'), health.role);
  }
}

function isOfSelect(error: Error): boolean {
  return 'command' in error && (error.command as { readonly name?: string }).name === 'select';
}
