/** Collects the problems that features report to the health check. */

/** Keeps the health response short when many consumers fail for one cause. */
const MAX_DESCRIBED = 5;

/**
 * The current problems of the features that use one lock service. They make its health `degraded`, never `down`,
 * because locks still work. Nothing is logged here.
 */
export class HealthProblems {
  private readonly reasons = new Map<string, string>();

  /**
   * Records a problem until it is cleared, replacing an earlier one of the same name.
   *
   * @param name identifies the problem, as in `queue consumer Mailer.send`; not shown
   * @param reason a complete sentence that names what failed
   */
  report(name: string, reason: string): void {
    this.reasons.set(name, reason);
  }

  /** Does nothing for an unknown name, so it may be called after every success. */
  clear(name: string): void {
    this.reasons.delete(name);
  }

  /** The reasons, oldest first. */
  describe(): string[] {
    const reasons = [...new Set(this.reasons.values())];
    const omitted = reasons.splice(MAX_DESCRIBED).length;
    return omitted > 0 ? [...reasons, `Further problems: ${omitted}.`] : reasons;
  }
}
