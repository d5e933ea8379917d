/** Opens a resource on first use. Concurrent callers share one attempt, and a failed attempt is not cached. */
export class Lazy<T> {
  private attempt: Promise<T> | undefined;

  constructor(private readonly open: () => Promise<T>) {}

  /** The pending or successful attempt, without starting one. */
  get current(): Promise<T> | undefined {
    return this.attempt;
  }

  get(): Promise<T> {
    if (this.attempt) return this.attempt;
    const attempt = this.open();
    attempt.catch(() => {
      if (this.attempt === attempt) this.reset();
    });
    return (this.attempt = attempt);
  }

  /** Makes the next {@link get} open the resource again. Closing the current one is up to the caller. */
  reset(): void {
    this.attempt = undefined;
  }
}
