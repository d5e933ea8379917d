import { BackendError } from '../../seam/backend-error.js';
import type { BackendContext, Claim, Grant, NodeHealth, Place } from '../../seam/lock-backend.js';
import { EtcdClient } from './client/etcd-client.js';
import { Watcher } from './client/watcher.js';
import { EntryNames } from './entry.js';
import type { ResolvedEtcdSettings } from './etcd-settings.js';
import { Gate } from './gate.js';
import { Holdings } from './holdings.js';
import { Leases } from './leases.js';
import { Lines } from './lines.js';
import { Lookouts } from './lookout.js';
import { healthOf } from './member-health.js';
import { Overview } from './overview.js';
import { Stakes } from './stakes.js';

/** Of a service that sets nothing. */
const USUAL_TTL_MS = 30_000;
const OLDEST = [3, 4] as const;

/** All that a backend has while it runs. */
export class Site {
  private constructor(
    private readonly client: EtcdClient,
    private readonly watcher: Watcher,
    private readonly context: BackendContext,
    readonly stakes: Stakes,
    readonly holdings: Holdings,
    readonly overview: Overview,
  ) {}

  /** Connects, and tries what a lock needs. */
  static async open(
    { addresses, tls, login, folder }: ResolvedEtcdSettings,
    context: BackendContext,
    ask: (claim: Claim) => Promise<Grant | Place>,
  ): Promise<Site> {
    const { clock, identity, ttlMs = USUAL_TTL_MS } = context;
    const client = await EtcdClient.open({ addresses, tls, login, clock });
    const doubt = (): void => context.doubt();
    const watcher = new Watcher(client, clock, doubt);
    const leases = new Leases(client, clock, (lease) => stakes.isUsed(lease), doubt);
    const gate = new Gate(client, leases, folder, identity, ttlMs);
    const names = new EntryNames(folder);
    const lines = new Lines(client, names, gate);
    const stakes = new Stakes(lines, leases, gate, new Lookouts(names, watcher, clock), context, ask);
    try {
      await assertRecent(client);
      await leases.start();
      await gate.open();
      const holdings = new Holdings(lines, stakes);
      return new Site(client, watcher, context, stakes, holdings, new Overview(lines, stakes));
    } catch (error) {
      leases.rest();
      client.close();
      throw error;
    }
  }

  health(limitMs: number): Promise<NodeHealth[]> {
    const { client, context } = this;
    return Promise.all(client.members.map((member) => healthOf(client, member, context.clock, limitMs)));
  }

  async stop(): Promise<void> {
    await this.stakes.leave();
    this.watcher.close();
    this.client.close();
  }
}

async function assertRecent(client: EtcdClient): Promise<void> {
  const { version } = await client.call('Maintenance/Status', {});
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major > OLDEST[0] || (major === OLDEST[0] && minor >= OLDEST[1])) return;
  throw new BackendError(
    `etcd ${OLDEST.join('.')} or newer is required, but the server runs ${version}.`,
    'denied',
  );
}
