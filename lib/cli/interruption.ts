const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

/** Stops a long-running command on SIGINT, SIGTERM or its time limit. */
export class Interruption {
  private readonly controller = new AbortController();
  private limit: NodeJS.Timeout | undefined;
  private readonly abort = (): void => this.controller.abort();

  constructor() {
    for (const signal of SIGNALS) process.once(signal, this.abort);
  }

  get signal(): AbortSignal {
    return this.controller.signal;
  }

  /** @param ms undefined for no limit */
  abortAfter(ms: number | undefined): void {
    if (ms !== undefined) this.limit = setTimeout(this.abort, ms);
  }

  /** Removes the timer and the signal handlers. */
  dispose(): void {
    clearTimeout(this.limit);
    for (const signal of SIGNALS) process.off(signal, this.abort);
  }
}
