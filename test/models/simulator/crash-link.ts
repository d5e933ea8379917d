import { RestartMonitor } from '../../../lib/backends/redis/restarts/restart-monitor.js';
import { BackendError } from '../../../lib/spi/backend-error.js';
import type { BackendContext, Grant, RenewOutcome } from '../../../lib/spi/lock-backend.js';
import type { Crash } from './crash.js';
import { nameOf, NetworkLink } from './network-link.js';

/** A link that runs the restart rule of the Redis backend. */
export class CrashLink extends NetworkLink {
  /** Undefined while the connection is broken. */
  stream: object | undefined = {};
  private readonly monitor: RestartMonitor<CrashLink>;

  constructor(
    private readonly crash: Crash,
    graceMs: number,
    ...parts: ConstructorParameters<typeof NetworkLink>
  ) {
    super(...parts);
    const context = { clock: this.client, revalidate: (): void => this.context?.revalidate() };
    const statusOf = () =>
      this.context
        ? this.exchange('status', async () => crash.status).catch((error: Error) => {
            throw new BackendError(error.message, 'denied');
          })
        : Promise.resolve(crash.status);
    this.monitor = new RestartMonitor(context, statusOf, graceMs);
  }

  override async start(context: BackendContext): Promise<void> {
    await this.monitor.start([this]);
    this.crash.onStart();
    await super.start(context);
  }

  restore(grant: Grant, confirmedAtMs: number): Promise<RenewOutcome> | undefined {
    return this.monitor.restore(this, grant.fence, confirmedAtMs, async (confirmedAtUs) => {
      const sentAtMs = this.time.nowMs;
      const step = async (): Promise<RenewOutcome> => this.crash.restore(grant, confirmedAtUs);
      const outcome = await this.exchange(`restore ${nameOf(grant.claim)} for ${grant.claim.ttlMs}`, step);
      if (outcome === 'renewed') this.confirm(grant, sentAtMs);
      return outcome;
    });
  }

  override disconnect(forMs: number): void {
    this.stream = undefined;
    super.disconnect(forMs);
  }

  protected override reconnect(): void {
    this.stream ??= {};
    super.reconnect();
    this.client.receive(() => this.monitor.check(this));
  }

  protected override admit<T>(send: () => Promise<T>): Promise<T> {
    return this.monitor.admit(this, send);
  }
}
