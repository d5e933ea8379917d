import { setTimeout as sleep } from 'node:timers/promises';
import { redis, redlock, type RedlockOptions } from '../../../../lib/backends/redis/index.js';
import { lockName } from '../../../../lib/backends/redis/operations/key-names.js';
import { slotOf } from '../../../../lib/backends/redis/servers/slots.js';
import { isGrant, type LockBackend } from '../../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../../support/backends/backend-fixture.js';
import { until } from '../../../support/until.js';
import type { ClientKind, SuppliedClient } from './clients.js';
import type { Deployment } from './deployments.js';
import { Firewall } from './firewall.js';

/** Far longer than any recovery, and far shorter than the timeouts of TCP. */
const LIMIT_MS = 30_000;
const POLL_MS = 50;
const REQUEST_TIMEOUT_MS = 1_000;
const TRAFFIC_PAUSE_MS = 200;
/** The first slot of each third, which a cluster of three primaries puts on different servers. */
const THIRDS = [0, 5_461, 10_922];

let keyCount = 0;

/** One process of an application: a backend behind its own firewall, which keeps locking on every primary. */
export class Instance {
  private readonly fixture = new BackendFixture();
  private readonly supplied: SuppliedClient[] = [];
  private readonly backend: LockBackend;
  private traffic: Promise<void> | undefined;
  private isStopped = false;
  private successfulRounds = 0;
  private connectionsBefore = 0;

  private constructor(
    readonly kind: ClientKind,
    readonly firewall: Firewall,
    private readonly deployment: Deployment,
    quorumOptions: Partial<RedlockOptions>,
  ) {
    const { supply } = kind;
    const { targets } = deployment;
    if (supply) this.supplied = firewall.run(() => targets.map(supply));
    const nodes = supply ? this.supplied.map(({ client }) => client) : targets;
    this.backend =
      nodes.length > 1
        ? redlock({ nodes, durable: true, nodeTimeout: REQUEST_TIMEOUT_MS, ...quorumOptions })
        : redis(nodes[0] as never);
  }

  static async create(
    kind: ClientKind,
    deployment: Deployment,
    quorumOptions: Partial<RedlockOptions> = {},
  ): Promise<Instance> {
    return new Instance(
      kind,
      await Firewall.before(deployment.servers.map(({ port }) => port)),
      deployment,
      quorumOptions,
    );
  }

  async start(): Promise<void> {
    await this.firewall.run(async () => {
      await this.fixture.start(this.backend);
      this.traffic = this.keepLocking();
    });
  }

  /** As the core does, because an attempt can time out on a busy machine. */
  async startWithRetries(): Promise<void> {
    await this.start()
      .catch(() => this.start())
      .catch(() => this.start());
  }

  checkHealth(): Promise<unknown> {
    return this.firewall.run(() => this.backend.nodes());
  }

  claim(): Promise<unknown> {
    return this.backend.claim(this.fixture.claim({ key: keyFrom(0) }));
  }

  /** Records the number of connections that later checks compare with. */
  async settle(): Promise<void> {
    await this.expectRecovery();
    // A single count could include a temporary connection.
    const first = await this.countOnServers();
    await sleep(TRAFFIC_PAUSE_MS);
    this.connectionsBefore = Math.min(first, await this.countOnServers());
  }

  /** Locks work on every primary, every subscription is back, and no dead connection is kept. */
  async expectRecovery(): Promise<void> {
    await this.expectLocking();
    const links = () => [...this.firewall.links];
    await this.until(
      () =>
        !links().some(
          ({ isDead, hasSubscribed, hasRunScripts }) => isDead && (hasSubscribed || hasRunScripts),
        ),
      'closes its dead connections',
    );
    await this.until(
      () => links().filter(({ hasSubscribed }) => hasSubscribed).length >= this.deployment.subscriptions,
      'subscribes on every primary and Sentinel',
    );
    await this.until(() => this.succeeds(() => this.isNotified()), 'notifies a waiter');
  }

  async expectLocking(): Promise<void> {
    // The current round may have begun before the fault.
    const wanted = this.successfulRounds + 2;
    await this.until(() => this.successfulRounds >= wanted, 'locks on every primary');
  }

  async expectNoMoreConnections(extra: number): Promise<void> {
    const allowed = this.connectionsBefore + extra;
    await this.until(
      async () => this.firewall.openSockets <= allowed && (await this.countOnServers()) <= allowed,
      `has at most its ${allowed} connections`,
    );
  }

  /** Stops the backend and then, as the application would, the clients that it supplied. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.firewall.run(async () => {
      await this.fixture.stopAll();
      for (const client of this.supplied.splice(0)) void client.close();
    });
    await this.traffic;
  }

  async expectNoConnections(): Promise<void> {
    const { firewall } = this;
    await this.until(() => firewall.openSockets + firewall.links.size === 0, 'closes all its connections');
  }

  async until(reached: () => boolean | Promise<boolean>, what: string): Promise<void> {
    await until(reached, `${this.kind.name} ${what}`, LIMIT_MS, POLL_MS);
  }

  private async keepLocking(): Promise<void> {
    const keys = THIRDS.map(keyFrom);
    while (!this.isStopped) {
      const outcomes = await Promise.all(keys.map((key) => this.succeeds(() => this.lock(key))));
      if (outcomes.every(Boolean)) this.successfulRounds++;
      await sleep(TRAFFIC_PAUSE_MS);
    }
  }

  private async lock(key: string): Promise<boolean> {
    const answer = await this.backend.claim(this.fixture.claim({ key, ttlMs: REQUEST_TIMEOUT_MS }));
    return isGrant(answer) && (await this.backend.release(answer)) === 'released';
  }

  private async isNotified(): Promise<boolean> {
    const { backend, fixture } = this;
    const key = keyFrom(0);
    const holder = await backend.claim(fixture.claim({ key }));
    const waiter = await backend.claim(fixture.claim({ key, queue: true }));
    if (!isGrant(holder) || isGrant(waiter)) return false;
    const notified = new Promise<boolean>((resolve) => {
      waiter.onHint(() => resolve(true));
    });
    await backend.release(holder);
    return notified;
  }

  private succeeds(work: () => Promise<boolean>): Promise<boolean> {
    const outcome = this.firewall.run(work).catch(() => false);
    return Promise.race([outcome, sleep(REQUEST_TIMEOUT_MS, false, { ref: false })]);
  }

  /** This instance's entries in `CLIENT LIST` of all servers. */
  private async countOnServers(): Promise<number> {
    const counts = this.deployment.servers.map(async (server) => {
      const list = String(await server.call('CLIENT', 'LIST'));
      return [...this.firewall.links].filter(
        ({ port, far }) => port === server.port && list.includes(` addr=127.0.0.1:${far.localPort} `),
      ).length;
    });
    return (await Promise.all(counts)).reduce((sum, count) => sum + count);
  }
}

/** Returns an unused key whose slot is shortly after `firstSlot`. */
function keyFrom(firstSlot: number): string {
  for (;;) {
    const key = `faults:${++keyCount}`;
    const slot = slotOf(lockName(key));
    if (slot >= firstSlot && slot < firstSlot + 5_000) return key;
  }
}
