import {
  isGrant,
  type BackendContext,
  type BatchEntry,
  type Claim,
  type Grant,
  type LockBackend,
  type PendingClaim,
  type RenewOutcome,
} from '../../../lib/spi/lock-backend.js';
import type { ContendedBatching, ContendedEntry, ContendedResult } from '../../../lib/spi/contended-batch.js';
import type { Clock } from '../../../lib/common/time/clock.js';
import type { SendTimeRecorder } from '../backends/send-time-recorder.js';

/** A grant or renewal confirmed by the server. */
export interface Proof {
  /** With the prefix. */
  readonly key: string;
  readonly fence: bigint;
  readonly sentAtMs: number;
  readonly heardAtMs: number;
  readonly ttlMs: number;
}

/**
 * Records server confirmations and their send times, to determine lease validity independently of the service under
 * test.
 */
export class Ledger {
  private readonly proofs = new Map<string, Proof>();
  /** By key and owner: a locally handed-off lease keeps its owner, and is renewed under any of its fencing tokens. */
  private readonly latest = new Map<string, Proof>();
  /** Fencing token ranges reserved for local handoff, by key. */
  private readonly reserved = new Map<
    string,
    { readonly owner: string; readonly first: bigint; readonly end: bigint }
  >();
  /** The backend's own queue entries, by their wrappers. */
  private readonly places = new WeakMap<PendingClaim, PendingClaim>();
  private backendClock: Clock | undefined;

  /** @param departures actual send times, if this process may be paused; otherwise a claim counts from the call */
  constructor(
    private readonly clock: Pick<Clock, 'now'>,
    private readonly onProof: (proof: Proof) => void = () => undefined,
    private readonly departures?: SendTimeRecorder,
  ) {}

  /** Wraps a backend to record its confirmations. */
  over = (inner: LockBackend & Partial<ContendedBatching>): LockBackend => {
    const written = Object.create(inner) as LockBackend;
    return Object.assign(written, {
      start: (context: BackendContext) => {
        this.backendClock = context.clock;
        return inner.start.call(written, context);
      },
      claim: (claim: Claim) => this.recordClaim(claim, () => inner.claim.call(written, claim)),
      renew: (grants: readonly Grant[]) => this.renew(grants, () => inner.renew.call(written, grants)),
      ...(inner.tryBatch && {
        tryBatch: async (entries: readonly BatchEntry[]) => {
          const response = inner.tryBatch?.call(written, entries);
          const sentAtMs = this.clock.now();
          const results = (await response) ?? [];
          return results.map((result) =>
            typeof result === 'string' ? result : this.granted(result, sentAtMs),
          );
        },
      }),
      ...(inner.tryContendedBatch && {
        tryContendedBatch: async (entries: readonly ContendedEntry[]) => {
          const unwrapped = entries.map((entry) =>
            entry.type === 'claim' && entry.place ? { ...entry, place: this.places.get(entry.place) } : entry,
          );
          const response = inner.tryContendedBatch?.call(written, unwrapped);
          const sentAtMs = this.clock.now();
          const results = (await response) ?? [];
          return entries.map((entry, nth) => {
            const record = (result: ContendedResult): ContendedResult => {
              if (typeof result === 'string' || entry.type === 'release') return result;
              return isGrant(result) ? this.granted(result, sentAtMs) : this.placeOver(entry.claim, result);
            };
            const result = results[nth] ?? 'skipped';
            return result instanceof Promise ? result.then(record) : record(result);
          });
        },
      }),
      ...(inner.reserve && {
        reserve: async (grant: Grant, count: number) => {
          const first = await inner.reserve?.call(written, grant, count);
          if (first !== undefined)
            this.reserved.set(grant.claim.key, {
              owner: grant.claim.owner,
              first,
              end: first + BigInt(count),
            });
          return first;
        },
      }),
    });
  };

  /** Attributes a locally issued fencing token to the server's grant. */
  vouchFor(key: string, fence: bigint): void {
    const reserved = this.reserved.get(key);
    if (!reserved || fence < reserved.first || fence >= reserved.end) return;
    const proof = this.latest.get(`${key} ${reserved.owner}`);
    if (!proof) return;
    this.proofs.set(`${key}#${fence}`, { ...proof, fence });
    this.onProof({ ...proof, fence });
  }

  /** The send time of the last confirmed request; -Infinity if the lock was never granted. */
  provenAtMs(key: string, fence: bigint): number {
    return this.proofs.get(`${key}#${fence}`)?.sentAtMs ?? -Infinity;
  }

  /** The end of the ttl that the server confirmed last. */
  endMs(key: string, fence: bigint): number {
    const proof = this.proofs.get(`${key}#${fence}`);
    return proof ? proof.sentAtMs + proof.ttlMs : -Infinity;
  }

  private async recordClaim(
    claim: Claim,
    send: () => Promise<Grant | PendingClaim>,
  ): Promise<Grant | PendingClaim> {
    const askedAtMs = this.clock.now();
    const lastDeparture = this.departures?.watch(claim.owner);
    let leftAtMs = -Infinity;
    let answer: Grant | PendingClaim;
    try {
      answer = await send();
    } finally {
      leftAtMs = lastDeparture?.() ?? leftAtMs;
    }
    return isGrant(answer)
      ? this.granted(answer, Math.max(askedAtMs, leftAtMs))
      : this.placeOver(claim, answer);
  }

  private placeOver(claim: Claim, place: PendingClaim): PendingClaim {
    const wrapper: PendingClaim = {
      busy: place.busy,
      onHint: (wake) => place.onHint(wake),
      retry: () => this.recordClaim(claim, () => place.retry()),
      takeOver: () => {
        const grant = place.takeOver?.();
        return grant && this.granted(grant, this.clock.now());
      },
      leave: () => place.leave?.(),
    };
    this.places.set(wrapper, place);
    return wrapper;
  }

  /**
   * Trusts the backend's send time only if it is earlier than the observed one. A direct handoff starts at the
   * preceding release, which cannot be observed here.
   */
  private granted(grant: Grant, seenAtMs: number): Grant {
    const agoMs = (this.backendClock ?? this.clock).now() - grant.sentAtMs;
    this.note(grant.claim, grant.fence, Math.min(seenAtMs, this.clock.now() - agoMs));
    return grant;
  }

  private async renew(
    grants: readonly Grant[],
    send: () => Promise<readonly RenewOutcome[]>,
  ): Promise<readonly RenewOutcome[]> {
    const sentAtMs = this.clock.now();
    const outcomes = await send();
    grants.forEach(({ claim, fence }, at) => {
      if (outcomes[at] !== 'renewed') return;
      this.note(claim, fence, sentAtMs);
    });
    return outcomes;
  }

  private note({ key, owner, ttlMs }: Claim, fence: bigint, sentAtMs: number): void {
    const proof = { key, fence, sentAtMs, heardAtMs: this.clock.now(), ttlMs };
    this.proofs.set(`${key}#${fence}`, proof);
    this.latest.set(`${key} ${owner}`, proof);
    this.onProof(proof);
  }
}
