import type { BackendContext, Claim, Grant, NodeHealth, Place } from '../../spi/lock-backend.js';
import { EtcdClient } from './client/etcd-client.js';
import { Watcher } from './client/watcher.js';
import { EntryNames } from './entry.js';
import { rollbackWarning } from './etcd-error.js';
import type { ResolvedEtcdSettings } from './etcd-settings.js';
import { Gate } from './gate.js';
import { Holdings } from './holdings.js';
import { Leases } from './leases.js';
import { Lines } from './lines.js';
import { Lookouts } from './lookout.js';
import { healthOf } from './member-health.js';
import { Overview } from './overview.js';
import { Reconciler } from './reconciler.js';
import { Stakes } from './stakes.js';
import { checkServer } from './startup-checks.js';

/** Of a service that sets nothing. */
const USUAL_TTL_MS = 30_000;

/** All that a backend has while it runs. */
export class Site {
  private constructor(
    private readonly client: EtcdClient,
    private readonly watcher: Watcher,
    private readonly reconciler: Reconciler,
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
      const warnings = await checkServer(client, folder);
      await leases.start();
      await gate.open();
      for (const warning of warnings) context.warn?.(warning);
      const reconciler = new Reconciler(stakes, context);
      client.onInterruption = () => reconciler.recover();
      client.onRollback = (from, to) => context.warn?.(rollbackWarning(from, to));
      const holdings = new Holdings(lines, stakes, reconciler);
      return new Site(client, watcher, reconciler, context, stakes, holdings, new Overview(lines, stakes));
    } catch (error) {
      leases.rest();
      client.close();
      throw error;
    }
  }

  health(limitMs: number): Promise<NodeHealth[]> {
    const { client, context, stakes } = this;
    return Promise.all(
      client.members.map((member) => healthOf(client, member, stakes.gate.name, context.clock, limitMs)),
    );
  }

  async stop(): Promise<void> {
    this.reconciler.close();
    await this.stakes.leave();
    this.watcher.close();
    this.client.close();
  }
}
