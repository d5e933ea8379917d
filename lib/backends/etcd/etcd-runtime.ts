/** Assembles and shuts down the components of a running etcd backend. */
import { settledWithin } from '../../common/time/timeouts.js';
import type { BackendContext, Claim, Grant, NodeHealth, PendingClaim } from '../../spi/lock-backend.js';
import { EtcdClient, type ClusterListener } from './client/etcd-client.js';
import { readHttpDate } from './client/http-date.js';
import { Watcher } from './client/watcher.js';
import { CompactionCheck } from './documents/compaction-check.js';
import { DocumentReader } from './documents/document-reader.js';
import type { DocumentRuntime } from './documents/etcd-document-collection.js';
import { QuotaGuard } from './documents/quota-guard.js';
import { ServerClock, type TimeSource } from './documents/server-clock.js';
import { EntryNames } from './entry.js';
import { rollbackWarning } from './etcd-error.js';
import type { ResolvedEtcdSettings } from './etcd-settings.js';
import { ProcessEpochKey } from './process-epoch-key.js';
import { GrantManager } from './grant-manager.js';
import { LeasePool } from './lease-pool.js';
import { WaitQueues } from './wait-queues.js';
import { QueueWatches } from './predecessor-watcher.js';
import { healthOf } from './member-health.js';
import { LockAdmin } from './lock-admin.js';
import { Reconciler } from './reconciler.js';
import { EtcdClaimRegistry } from './etcd-claim-registry.js';
import { checkServer } from './server-checks.js';

const DEFAULT_TTL_MS = 30_000;

export class EtcdRuntime {
  private constructor(
    private readonly client: EtcdClient,
    private readonly watcher: Watcher,
    private readonly reconciler: Reconciler,
    private readonly context: BackendContext,
    readonly registry: EtcdClaimRegistry,
    readonly grantManager: GrantManager,
    readonly admin: LockAdmin,
    readonly documents: DocumentRuntime,
  ) {}

  /** Connects, and verifies the server and the user's privileges. */
  static async open(
    { addresses, tls, login, folder }: ResolvedEtcdSettings,
    context: BackendContext,
    acquire: (claim: Claim) => Promise<Grant | PendingClaim>,
  ): Promise<EtcdRuntime> {
    const { clock, identity, ttlMs = DEFAULT_TTL_MS } = context;
    // undefined during startup, when there is no state to recover
    let reconciler: Reconciler | undefined;
    const listener: ClusterListener = {
      onInterruption: () => reconciler?.recover(),
      onRollback: (from, to) => reconciler && context.warn?.(rollbackWarning(from, to)),
    };
    const client = await EtcdClient.open({ addresses, tls, login, clock }, listener);
    const revalidate = (): void => context.revalidate();
    const watcher = new Watcher(client, clock, revalidate);
    const leases = new LeasePool(client, clock, (lease): boolean => registry.isUsed(lease), revalidate);
    const epochKey = new ProcessEpochKey(client, leases, folder, identity, ttlMs);
    const names = new EntryNames(folder);
    const queues = new WaitQueues(client, names, epochKey);
    const registry = new EtcdClaimRegistry(
      queues,
      leases,
      epochKey,
      new QueueWatches(names, watcher, clock),
      context,
      acquire,
    );
    try {
      const warnings = await checkServer(client, folder);
      await leases.start();
      await epochKey.open();
      for (const warning of warnings) context.warn?.(warning);
      const quota = new QuotaGuard(client, context);
      await quota.measure(epochKey.name);
      reconciler = new Reconciler(registry, context);
      const grantManager = new GrantManager(queues, registry, reconciler);
      const timeSource: TimeSource = {
        addresses: () => [...new Set([client.member.address, ...addresses])],
        read: (address, signal) => readHttpDate(address, tls, clock, signal),
      };
      return new EtcdRuntime(
        client,
        watcher,
        reconciler,
        context,
        registry,
        grantManager,
        new LockAdmin(queues, registry),
        {
          client,
          watcher,
          reader: new DocumentReader(client),
          serverClock: new ServerClock(timeSource, context),
          compaction: new CompactionCheck(client, context),
          quota,
        },
      );
    } catch (error) {
      leases.stopKeepAlive();
      client.close();
      throw error;
    }
  }

  /** Starts the storage checks that are due, because every lock adds to the history. */
  onGrant({ fence }: Grant): void {
    const key = this.registry.epochKey.name;
    // a fencing token is a revision
    this.documents.compaction.onWrite(key, String(fence));
    this.documents.quota.onWrite(key);
  }

  async health(limitMs: number): Promise<NodeHealth[]> {
    const { client, context, documents } = this;
    const key = this.registry.epochKey.name;
    const [members] = await Promise.all([
      Promise.all(client.members.map((member) => healthOf(client, member, key, context.clock, limitMs))),
      settledWithin(context.clock, limitMs, documents.quota.measure(key)),
    ]);
    const { warning } = documents.quota;
    return warning === undefined ? members : members.map((member) => ({ ...member, warning }));
  }

  async stop(): Promise<void> {
    this.reconciler.close();
    await this.registry.shutdown();
    this.documents.serverClock.close();
    this.watcher.close();
    this.client.close();
  }
}
