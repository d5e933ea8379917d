/** A holder's own account of itself. Instances publish it once a lock is two seconds old or contended. */
export interface HolderDetails {
  /**
   * The decorated method, such as `CheckoutService.pay`, or the function, file and line that acquired the lock. Once that
   * call has returned, it also says what keeps the lock: `the open transaction around Stock.reserve`.
   */
  readonly site?: string;
  readonly heldMs: number;
  /** The OpenTelemetry trace in which the lock was acquired. */
  readonly traceId?: string;
  /** Whether the lease is renewed automatically. Inspections report false once a renewal is overdue, as after a crash. */
  readonly renews: boolean;
  /** The keys that the holder is itself waiting for, as it wrote them. */
  readonly waitsFor: readonly string[];
}
