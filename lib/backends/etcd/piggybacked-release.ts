import { BackendError } from '../../spi/backend-error.js';
import type { PendingRelease } from '../shared/pending-releases.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';

/** What somebody has on the servers. */
interface ReleasedClaim {
  /** Undefined when it is not a lock. */
  readonly held: Entry | undefined;
  readonly lease: Lease | undefined;
  readonly writer: { readonly isSettled: boolean; recycleName(removed: Entry): void };
  /** Nothing of it is there any more. */
  detach(): void;
}

/** A lock that is given back in the step by which the next claim of this process joins the line. */
export class PiggybackedRelease {
  private resolveOutcome!: (outcome: 'released') => void;
  private rejectOutcome!: (error: unknown) => void;

  private constructor(
    private readonly claimState: ReleasedClaim,
    readonly entry: Entry,
  ) {}

  /** Undefined when the release has to go alone. */
  static of(
    release: PendingRelease | undefined,
    registry: { find(claim: Claim): ReleasedClaim | undefined } | undefined,
  ): PiggybackedRelease | undefined {
    const claimState = release && registry?.find(release.claim);
    // a lease of its own has to be ended too
    if (!release || !claimState?.held || !claimState.lease?.isShared || !claimState.writer.isSettled)
      return undefined;
    const piggyback = new PiggybackedRelease(claimState, claimState.held);
    release.combine(
      new Promise((resolve, reject) => {
        piggyback.resolveOutcome = resolve;
        piggyback.rejectOutcome = reject;
      }),
    );
    return piggyback;
  }

  done(): void {
    this.claimState.writer.recycleName(this.entry);
    this.claimState.detach();
    this.resolveOutcome('released');
  }

  /** It may have been carried out, or not. */
  markUnknown(error: unknown): void {
    this.rejectOutcome(error);
  }

  /** Nothing of it was carried out: it is sent alone then. After one of the others it means nothing. */
  end(): void {
    this.rejectOutcome(
      new BackendError(
        'the transaction that combined the release with the next acquisition was not applied',
        'denied',
      ),
    );
  }
}
