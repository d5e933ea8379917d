import type { Claim } from '../../spi/lock-backend.js';
import { EtcdFailure } from './client/etcd-failure.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';
import type { QueueView } from './wait-queues.js';
import type { PiggybackedRelease } from './piggybacked-release.js';
import type { ClaimHost } from './claim-host.js';

/**
 * The entry of one claim: how it is made and removed, also when answers are lost.
 *
 * Names are used again, and a request may arrive late. So an entry is removed by one of its revisions, or else its name is
 * never given to anybody again.
 */
export class QueueEntryWriter {
  /** Undefined while there is none that we know of. It may be one that another client made. */
  entry: Entry | undefined;
  /** What it joins by, without the path of the line. */
  private name: string | undefined;
  /** Something was sent by that name of which the end is not known. */
  private hasUnknownOutcome = false;
  /** How many claims are on their way. */
  private inFlight = 0;
  /** The revision of the gate by which a claim went whose answer was lost. */
  private lostAtEpoch: string | undefined;

  constructor(
    private readonly key: string,
    private readonly host: ClaimHost,
  ) {}

  /** Something of it may be on the servers. */
  get mayExist(): boolean {
    return this.entry !== undefined || !this.isSettled;
  }

  /** All that was sent for it has been answered. */
  get isSettled(): boolean {
    return this.inFlight === 0 && !this.hasUnknownOutcome;
  }

  /** Undefined when it has to be tried again. */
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
      // another try may know better than one in vain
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
      // the owner was there already, by another client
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
      this.inFlight--;
    }
  }

  /** True when something was there. */
  async remove(): Promise<boolean> {
    const { entry, name } = this;
    const { epochKey, queues } = this.host;
    if (!this.isSettled && name !== undefined) {
      this.hasUnknownOutcome = true;
      // else a claim that was sent may still be carried out
      if (this.inFlight > 0 || this.lostAtEpoch === epochKey.revision) await epochKey.advance();
      const own = { name: queues.names.of(this.key, name) };
      if (!entry || entry.name === own.name) return queues.remove(own, entry?.lease);
      await queues.remove(own);
    }
    if (!entry || !(await queues.removeOwn(entry))) return false;
    this.recycleName(entry);
    return true;
  }

  /** @param removed what the servers say has gone; without it, it never joined */
  recycleName(removed?: Entry): void {
    const { name } = this;
    if (name === undefined || !this.isSettled || this.entry?.created !== removed?.created) return;
    this.name = undefined;
    this.host.pool.recycle(this.key, name);
  }
}
