/** Exponential backoff: the delay starts at `initialMs` and doubles up to `maxMs`. */
export interface BackoffPolicy {
  readonly initialMs: number;
  readonly maxMs: number;
}

/** Returns the delay before a retry, given the number of earlier retries. */
export function backoffMs({ initialMs, maxMs }: BackoffPolicy, retries: number): number {
  return Math.min(maxMs, initialMs * 2 ** retries);
}

/** Counts consecutive retries and yields their delays. */
export class Backoff {
  private retries = 0;

  constructor(private readonly policy: BackoffPolicy) {}

  nextMs(): number {
    return backoffMs(this.policy, this.retries++);
  }

  reset(): void {
    this.retries = 0;
  }
}

/** Returns a random delay between half of `maxMs` and `maxMs`. */
export function withJitter(maxMs: number): number {
  return maxMs * (1 - Math.random() / 2);
}
