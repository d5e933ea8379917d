import type { Clock } from '../../common/time/clock.js';
import type { Claim, Grant } from '../../spi/lock-backend.js';

/** Allows for rounding and clock drift on the server. */
const MARGIN_MS = 20;

type ClaimId = Pick<Claim, 'key' | 'owner'>;

interface Lease {
  readonly claim: Claim;
  readonly fence: bigint;
  /** The server must hold the lease until then. */
  validUntilMs: number;
}

/**
 * Records the leases of one contract case, and finds the responses that contradict them. A lease counts from before
 * its request, and a response is judged when it arrives, so no delay can cause a violation.
 */
export class LeaseLedger {
  /** The first wrong response. */
  violation: string | undefined;
  private readonly leases = new Map<string, Map<string, Lease>>();
  /** For each key and owner, the number of requests that may have ended its leases. */
  private readonly endings = new Map<string, number>();

  constructor(private readonly clock: Clock) {}

  /**
   * Call before sending a claim, and pass its grant to the result.
   * @param clientClock the clock of the grant's `sentAtMs`
   */
  claiming({ key, owner }: Claim, clientClock: Clock): (grant: Grant) => void {
    const countEndings = (): number => (this.endings.get(key) ?? 0) + (this.endings.get(owner) ?? 0);
    const endingsBefore = countEndings();
    return ({ claim, fence, sentAtMs }) => {
      const validUntilMs = this.clock.now() - (clientClock.now() - sentAtMs) + claim.ttlMs - MARGIN_MS;
      if (countEndings() === endingsBefore && validUntilMs > this.clock.now())
        this.add({ claim, fence, validUntilMs });
    };
  }

  /** Call before sending a renewal, and pass its outcome to the result. */
  renewing({ claim }: Grant): (outcome: string | undefined) => void {
    const lease = this.leaseOf(claim);
    const renewedUntilMs = this.clock.now() + claim.ttlMs - MARGIN_MS;
    // A renewal may shorten the lease.
    if (lease) lease.validUntilMs = Math.min(lease.validUntilMs, renewedUntilMs);
    return (outcome) => {
      if (!lease || lease !== this.leaseOf(claim)) return;
      if (outcome === 'renewed') lease.validUntilMs = renewedUntilMs;
      if (outcome === 'gone') this.checkExpired(lease);
    };
  }

  /**
   * Call before a release, an abandon, the holder's eviction or a stop of the backend. The server may end the claim's
   * lease at any time from then on, so the ledger forgets it at once: granting the key to another owner is no longer a
   * violation.
   *
   * @returns a callback for the outcome of a release. It records a violation if the server reports the lease as `gone`
   * although its TTL has not expired.
   */
  ending(claim: ClaimId): (outcome: string) => void {
    const lease = this.leaseOf(claim);
    this.leases.get(claim.key)?.delete(claim.owner);
    this.countEnding(claim.owner);
    return (outcome) => {
      if (lease && outcome === 'gone') this.checkExpired(lease);
    };
  }

  /** Call before sending an eviction. */
  evicting(key: string): void {
    this.leases.delete(key);
    this.countEnding(key);
  }

  private add(lease: Lease): void {
    const { key, owner } = lease.claim;
    const leases = this.leases.get(key) ?? new Map<string, Lease>();
    const valid = [...leases.values()].filter(({ validUntilMs }) => validUntilMs > this.clock.now());
    const others = valid.map(({ claim }) => claim).filter((claim) => claim.owner !== owner);
    if (!canJoin(lease.claim, others))
      this.violation ??= `${key} was granted to ${owner} while ${others[0]?.owner} held it`;
    if (valid.some(({ claim, fence }) => claim.owner === owner && fence !== lease.fence))
      this.violation ??= `a repeated claim of ${owner} changed its fencing token`;
    this.leases.set(key, leases.set(owner, lease));
  }

  private checkExpired({ claim, validUntilMs }: Lease): void {
    if (validUntilMs > this.clock.now())
      this.violation ??= `the lease of ${claim.owner} on ${claim.key} was gone before its TTL had expired`;
  }

  private leaseOf({ key, owner }: ClaimId): Lease | undefined {
    return this.leases.get(key)?.get(owner);
  }

  private countEnding(keyOrOwner: string): void {
    this.endings.set(keyOrOwner, (this.endings.get(keyOrOwner) ?? 0) + 1);
  }
}

function canJoin(claim: Claim, holders: readonly Claim[]): boolean {
  if (holders.some(({ mode }) => mode !== claim.mode)) return false;
  const all = [claim, ...holders];
  const taken = all.reduce((sum, { take }) => sum + take, 0);
  return claim.mode === 'shared' || all.every(({ of }) => taken <= of);
}
