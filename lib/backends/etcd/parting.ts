import { BackendError } from '../../spi/backend-error.js';
import type { PendingRelease } from '../shared/pending-releases.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';

/** What somebody has on the servers. */
interface Stake {
  /** Undefined when it is not a lock. */
  readonly held: Entry | undefined;
  readonly lease: Lease | undefined;
  readonly foothold: { readonly isSettled: boolean; vacate(removed: Entry): void };
  /** Nothing of it is there any more. */
  leave(): void;
}

/** A lock that is given back in the step by which the next claim of this process joins the line. */
export class Parting {
  private tell!: (outcome: 'released') => void;
  private fail!: (error: unknown) => void;

  private constructor(
    private readonly stake: Stake,
    readonly entry: Entry,
  ) {}

  /** Undefined when the release has to go alone. */
  static of(
    release: PendingRelease | undefined,
    stakes: { find(claim: Claim): Stake | undefined } | undefined,
  ): Parting | undefined {
    const stake = release && stakes?.find(release.claim);
    // a lease of its own has to be ended too
    if (!release || !stake?.held || !stake.lease?.isShared || !stake.foothold.isSettled) return undefined;
    const parting = new Parting(stake, stake.held);
    release.pass(
      new Promise((resolve, reject) => {
        parting.tell = resolve;
        parting.fail = reject;
      }),
    );
    return parting;
  }

  done(): void {
    this.stake.foothold.vacate(this.entry);
    this.stake.leave();
    this.tell('released');
  }

  /** It may have been carried out, or not. */
  lose(error: unknown): void {
    this.fail(error);
  }

  /** Nothing of it was carried out: it is sent alone then. After one of the others it means nothing. */
  end(): void {
    this.fail(
      new BackendError(
        'the transaction that combined the release with the next acquisition was not applied',
        'denied',
      ),
    );
  }
}
