import {
  isGrant,
  type BackendContext,
  type Claim,
  type Grant,
  type LockBackend,
  type Place,
  type RenewOutcome,
} from '../../../lib/spi/lock-backend.js';
import type { Clock } from '../../../lib/common/clock.js';
import type { Departures } from '../backends/departures.js';

/** That a server granted or renewed a lock. */
export interface Proof {
  /** With the prefix. */
  readonly key: string;
  readonly fence: bigint;
  /** Of the request, and of its answer. */
  readonly sentAtMs: number;
  readonly heardAtMs: number;
  readonly ttlMs: number;
}

/**
 * Writes down what a lock server confirmed, and when that was asked for: how long a lock can be relied upon, found
 * out apart from the service under test.
 */
export class Ledger {
  private readonly proofs = new Map<string, Proof>();
  /** By key and owner: a lease that is passed on in a process keeps its owner, and is renewed under any of its fences. */
  private readonly latest = new Map<string, Proof>();
  /** Fences that a process gives out by itself, and the lock that they belong to. */
  private readonly kept = new Map<
    string,
    { readonly owner: string; readonly first: bigint; readonly end: bigint }
  >();
  private backendClock: Clock | undefined;

  /**
   * @param told of each proof
   * @param departures where this process may be frozen; else a claim counts from the call
   */
  constructor(
    private readonly clock: Pick<Clock, 'now'>,
    private readonly told: (proof: Proof) => void = () => undefined,
    private readonly departures?: Departures,
  ) {}

  /** To be put between a service and its backend. */
  over = (inner: LockBackend): LockBackend => {
    const written = Object.create(inner) as LockBackend;
    return Object.assign(written, {
      start: (context: BackendContext) => {
        this.backendClock = context.clock;
        return inner.start.call(written, context);
      },
      claim: (claim: Claim) => this.ask(claim, () => inner.claim.call(written, claim)),
      renew: (grants: readonly Grant[]) => this.renew(grants, () => inner.renew.call(written, grants)),
      ...(inner.reserve && {
        reserve: async (grant: Grant, count: number) => {
          const first = await inner.reserve?.call(written, grant, count);
          if (first !== undefined)
            this.kept.set(grant.claim.key, { owner: grant.claim.owner, first, end: first + BigInt(count) });
          return first;
        },
      }),
    });
  };

  /** Somebody has that lock, perhaps from another caller of his process: then it is the one that the server granted. */
  vouchFor(key: string, fence: bigint): void {
    const kept = this.kept.get(key);
    if (!kept || fence < kept.first || fence >= kept.end) return;
    const proof = this.latest.get(`${key} ${kept.owner}`);
    if (!proof) return;
    this.proofs.set(`${key}#${fence}`, { ...proof, fence });
    this.told({ ...proof, fence });
  }

  /** When the request was sent that the server confirmed last; -Infinity for a lock that it never granted. */
  provenAtMs(key: string, fence: bigint): number {
    return this.proofs.get(`${key}#${fence}`)?.sentAtMs ?? -Infinity;
  }

  /** The end of the ttl that the server confirmed last. */
  endMs(key: string, fence: bigint): number {
    const proof = this.proofs.get(`${key}#${fence}`);
    return proof ? proof.sentAtMs + proof.ttlMs : -Infinity;
  }

  private async ask(claim: Claim, send: () => Promise<Grant | Place>): Promise<Grant | Place> {
    const askedAtMs = this.clock.now();
    const lastDeparture = this.departures?.watch(claim.owner);
    let leftAtMs = -Infinity;
    let answer: Grant | Place;
    try {
      answer = await send();
    } finally {
      leftAtMs = lastDeparture?.() ?? leftAtMs;
    }
    return isGrant(answer)
      ? this.granted(answer, Math.max(askedAtMs, leftAtMs))
      : this.placeOver(claim, answer);
  }

  private placeOver(claim: Claim, place: Place): Place {
    return {
      busy: place.busy,
      onHint: (wake) => place.onHint(wake),
      retry: () => this.ask(claim, () => place.retry()),
      takeOver: () => {
        const grant = place.takeOver?.();
        return grant && this.granted(grant, this.clock.now());
      },
      leave: () => place.leave?.(),
    };
  }

  /**
   * A backend is held to its word when that is earlier than what was seen, never when it is later. A lock that came with a
   * message began at the release before it, which cannot be seen from here.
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
    this.told(proof);
  }
}
