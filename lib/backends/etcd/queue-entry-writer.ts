import { settledWithin } from '../../common/time/timeouts.js';
import type { Claim } from '../../spi/lock-backend.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';
import type { QueueView } from './wait-queues.js';
import type { PiggybackedRelease } from './piggybacked-release.js';
import type { ClaimHost } from './claim-host.js';

/** How long a removal waits for the response to a join. Half of the default `callTimeout`. */
const RESPONSE_WAIT_MS = 500;

/**
 * Creates and deletes the queue entry of one claim, safely even if responses are lost.
 *
 * Names are reused and requests can arrive late. So a deletion is conditional on a revision, or else the name is never
 * reused.
 */
export class QueueEntryWriter {
  /** Undefined if none is known. Another client may have created it. */
  entry: Entry | undefined;
  /** The last segment of the entry's key. */
  private name: string | undefined;
  /** A request that used the name has an unknown outcome. */
  private hasUnknownOutcome = false;
  private inFlight = 0;
  private onLastResponse: (() => void) | undefined;
  /** The epoch of the latest request whose response was lost. */
  private lostAtEpoch: string | undefined;

  constructor(
    private readonly key: string,
    private readonly host: ClaimHost,
  ) {}

  get mayExist(): boolean {
    return this.entry !== undefined || !this.isSettled;
  }

  /** Every request has a known outcome. */
  get isSettled(): boolean {
    return this.inFlight === 0 && !this.hasUnknownOutcome;
  }

  /** Returns undefined if the caller must retry. */
  async join(
    claim: Claim,
    lease: Lease,
    onlyIfEmpty: boolean,
    piggyback?: PiggybackedRelease,
  ): Promise<QueueView | undefined> {
    const { queues, epochKey, pool } = this.host;
    const { revision } = epochKey;
    const name = queues.names.of(this.key, (this.name ??= pool.take(this.key)));
    this.inFlight++;
    try {
      const view = await queues.join(claim, name, lease, onlyIfEmpty, piggyback?.entry);
      // Leaves `entry` alone, which a concurrent attempt may have set.
      if (!view) return undefined;
      if (view.isNew) piggyback?.done();
      if (view.waitQueue.some((entry) => entry.name === name && entry.owner !== claim.owner)) {
        // A restore brought back an earlier entry of this name.
        this.name = undefined;
        return undefined;
      }
      const [first, duplicate] = view.waitQueue.filter(({ owner }) => owner === claim.owner);
      this.entry = first;
      if (duplicate?.name !== name) return view;
      // The owner already has an entry through another client.
      this.hasUnknownOutcome = true;
      await queues.remove(duplicate);
      return undefined;
    } catch (error) {
      if (!EtcdFailure.of(error).isDenied) {
        this.lostAtEpoch = revision;
        this.hasUnknownOutcome = true;
        piggyback?.markUnknown(error);
      }
      throw error;
    } finally {
      if (--this.inFlight === 0) this.onLastResponse?.();
    }
  }

  /** Returns whether an entry was deleted. */
  async remove(): Promise<boolean> {
    if (this.inFlight > 0) await this.awaitResponses();
    const { entry, name } = this;
    const { queues } = this.host;
    if (!this.isSettled && name !== undefined) {
      this.hasUnknownOutcome = true;
      await this.invalidateRequests();
      const own = { name: queues.names.of(this.key, name) };
      if (!entry || entry.name === own.name) return queues.remove(own, entry?.lease);
      await queues.remove(own);
    }
    if (!entry || !(await queues.removeOwn(entry))) return false;
    this.recycleName(entry);
    return true;
  }

  /** Prevents a request already sent from being applied later. */
  async invalidateRequests(): Promise<void> {
    const { epochKey } = this.host;
    if (this.inFlight > 0 || this.lostAtEpoch === epochKey.revision) await epochKey.advance();
  }

  /** Advancing the epoch makes every claim of the process start again, so frequent aborts would starve the others. */
  private async awaitResponses(): Promise<void> {
    const responded = new Promise<void>((resolve) => {
      this.onLastResponse = resolve;
    });
    await settledWithin(this.host.clock, RESPONSE_WAIT_MS, responded);
  }

  /** @param removed the entry whose deletion etcd confirmed; omitted if none was created */
  recycleName(removed?: Entry): void {
    const { name } = this;
    if (name === undefined || !this.isSettled || this.entry?.created !== removed?.created) return;
    this.name = undefined;
    this.host.pool.recycle(this.key, name);
  }
}
