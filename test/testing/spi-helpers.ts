import {
  isGrant,
  type BackendContext,
  type Claim,
  type Grant,
  type PendingClaim,
} from '../../lib/spi/lock-backend.js';
import type { Clock } from '../../lib/common/time/clock.js';

let owners = 0;

export function claimOf(given: Partial<Claim> = {}): Claim {
  const owner = `owner-${++owners}`;
  return { key: 'key', owner, mode: 'exclusive', take: 1, of: 1, ttlMs: 10_000, queue: true, ...given };
}

/** A backend context that records its calls. */
export class RecordingContext implements BackendContext {
  readonly identity = 'test';
  readonly doubts: (string | undefined)[] = [];
  readonly reports: Error[] = [];

  constructor(readonly clock: Clock) {}

  doubt(owner?: string): void {
    this.revalidate(owner);
  }

  revalidate(owner?: string): void {
    this.doubts.push(owner);
  }

  report(error: Error): void {
    this.reports.push(error);
  }
}

export async function granted(answer: Promise<Grant | PendingClaim>): Promise<Grant> {
  const settled = await answer;
  if (!isGrant(settled)) throw new Error(`busy: ${JSON.stringify(settled.busy)}`);
  return settled;
}

export async function busy(answer: Promise<Grant | PendingClaim>): Promise<PendingClaim> {
  const settled = await answer;
  if (isGrant(settled)) throw new Error(`granted: fence ${settled.fence}`);
  return settled;
}
