/** Combines a release with the next local acquisition in one etcd transaction. */
import { BackendError } from '../../spi/backend-error.js';
import type { PendingRelease } from '../shared/pending-releases.js';
import type { Claim } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { Lease } from './lease.js';

/** The part of `ClaimState` that a release needs. */
interface ReleasedClaim {
  readonly held: Entry | undefined;
  readonly lease: Lease | undefined;
  readonly writer: { readonly isSettled: boolean; recycleName(removed: Entry): void };
  detach(): void;
}

/** The first call of `done`, `markUnknown` or `end` settles the release. */
export class PiggybackedRelease {
  private resolveOutcome!: (outcome: 'released') => void;
  private rejectOutcome!: (error: unknown) => void;

  private constructor(
    private readonly claimState: ReleasedClaim,
    readonly entry: Entry,
  ) {}

  /** Returns undefined if the release must be sent separately. */
  static of(
    release: PendingRelease | undefined,
    registry: { find(claim: Claim): ReleasedClaim | undefined } | undefined,
  ): PiggybackedRelease | undefined {
    const claimState = release && registry?.find(release.claim);
    // A dedicated lease must also be revoked.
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

  markUnknown(error: unknown): void {
    this.rejectOutcome(error);
  }

  /** Reports an unsettled release as not applied, so that it is sent separately. */
  end(): void {
    this.rejectOutcome(
      new BackendError(
        'the transaction that combined the release with the next acquisition was not applied',
        'denied',
      ),
    );
  }
}
