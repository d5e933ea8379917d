import type { Clock } from '../../../common/time/clock.js';
import { PollLoop } from '../../../common/time/poll-loop.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { ClusterProbe } from './cluster-probe.js';
import { failureOf, isRejection, textOf } from './mongodb-error.js';

const CHECK_INTERVAL_MS = 10_000;
/** Two routers that are more than a second apart cannot both be this close to the shard. */
const MAX_SKEW_MS = 500;
/** The chance that this many requests per router all miss one of them is below 1 in 2,000. */
const MAX_REQUESTS_PER_ROUTER = 8;

export type Probe = Pick<ClusterProbe, keyof ClusterProbe>;

/** The range in which the difference between a server's clock and the local one lies, given the round trip. */
interface Offset {
  readonly minMs: number;
  readonly maxMs: number;
}

/**
 * Warns of the two hazards of a sharded cluster, when they first occur: routers whose clocks disagree, and sharded
 * collections.
 *
 * Expiry follows the clock of the router that handles a request. Each router is compared with the shard, which is the
 * same for all processes, so this also covers processes that have no router in common. The local clock only measures
 * the time between the readings.
 */
export class ClusterMonitor {
  /** Set while a router's clock is known to be wrong. */
  clockWarning: string | undefined;
  /** Whether each watched collection is sharded. */
  private readonly collections = new Map<string, boolean>();
  private readonly loop: PollLoop;
  private hasReportedRejection = false;
  private isStopped = false;

  constructor(
    private readonly probe: Probe,
    private readonly clock: Clock,
    private readonly onWarning: (warning: Error) => void,
  ) {
    this.loop = new PollLoop({ clock, poll: () => this.poll() });
  }

  /** Includes a collection in the checks, and runs them. */
  watch(collection: string): Promise<void> {
    this.collections.set(collection, this.isSharded(collection));
    return this.check();
  }

  /** Runs the checks now, and then periodically. Never rejects. */
  check(): Promise<void> {
    return this.loop.wake();
  }

  isSharded(collection: string): boolean {
    return this.collections.get(collection) === true;
  }

  stop(): void {
    this.isStopped = true;
    void this.loop.close();
  }

  private async poll(): Promise<number> {
    const onError = (error: unknown): void => this.onError(error);
    await this.checkClocks().catch(onError);
    for (const collection of this.collections.keys())
      if (!this.isStopped) await this.checkCollection(collection).catch(onError);
    return CHECK_INTERVAL_MS;
  }

  private async checkClocks(): Promise<void> {
    const { probe, clock } = this;
    const startedAtMs = clock.now();
    const shard = this.offsetOf(await probe.shardTimeMs(), startedAtMs);
    const { routerCount } = probe;
    const maxRequests = routerCount > 1 ? MAX_REQUESTS_PER_ROUTER * routerCount : 1;
    const seen = new Set<string>();
    for (let requests = 0; requests < maxRequests && !this.isStopped; requests++) {
      const sentAtMs = clock.now();
      const { timeMs, address } = await probe.routerTime();
      const aheadMs = provenDifferenceMs(this.offsetOf(timeMs, sentAtMs), shard);
      if (Math.abs(aheadMs) > MAX_SKEW_MS) return this.onSkew(address, aheadMs);
      if (address !== undefined && seen.add(address).size >= routerCount) break;
    }
    this.clockWarning = undefined;
  }

  /** @param timeMs a server's time, from a response that has just arrived */
  private offsetOf(timeMs: number, sentAtMs: number): Offset {
    return { minMs: timeMs - this.clock.now(), maxMs: timeMs - sentAtMs };
  }

  private onSkew(address: string | undefined, aheadMs: number): void {
    const isNew = this.clockWarning === undefined;
    const router = address === undefined ? 'a MongoDB router' : `the MongoDB router ${address}`;
    const skew = `${(Math.abs(aheadMs) / 1_000).toFixed(1)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
    this.clockWarning = `The clock of ${router} is ${skew} that of the shard. Leases expire by the clock of the mongos that handles each request, so routers that disagree can grant a lock to two holders. Synchronize the clocks of all routers and shards.`;
    if (isNew) this.warn(this.clockWarning);
  }

  private async checkCollection(collection: string): Promise<void> {
    const isSharded = await this.probe.isSharded(collection);
    if (isSharded && !this.isSharded(collection))
      this.warn(
        `The MongoDB collection ${this.probe.database}.${collection} is sharded, which is unsupported: the count of a multi-document write cannot be trusted there, and a read can be stale after a failover. Unshard it with sh.unshardCollection(), or recreate it while no instance runs.`,
      );
    this.collections.set(collection, isSharded);
  }

  /** An outage is reported by the requests of callers, and the next check follows it. */
  private onError(error: unknown): void {
    const failure = failureOf(error);
    if (this.hasReportedRejection || !isRejection(failure)) return;
    this.hasReportedRejection = true;
    this.warn(
      `Cannot check the MongoDB cluster (${textOf(failure)}). Make sure that the clocks of its routers agree, and that the collections of the locks and stored jobs are not sharded.`,
    );
  }

  private warn(message: string): void {
    if (!this.isStopped) this.onWarning(new BackendError(message, 'denied', { code: 'MONGODB_SETUP_RISK' }));
  }
}

/** How far the first clock is certainly ahead of the second; negative if behind. Slow responses bring it closer to 0. */
function provenDifferenceMs(first: Offset, second: Offset): number {
  return Math.max(0, first.minMs - second.maxMs) + Math.min(0, first.maxMs - second.minMs);
}
