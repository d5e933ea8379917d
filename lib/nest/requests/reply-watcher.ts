/** `unanswered`: the handler did not reply within the time limit, so its outcome is unknown. */
export type ReplyFailure = 'failed' | 'unanswered';

/** Observes the reply that a handler gives through its transport, instead of by returning or throwing. */
export interface ReplyWatcher {
  /**
   * Call once, when the handler has returned. The result is a Promise, which never rejects, if the reply is still due.
   *
   * @returns undefined for a success
   */
  failure(result: unknown): ReplyFailure | undefined | Promise<ReplyFailure | undefined>;
}

export interface ReplyTerms {
  /** Whether the running code is the handler's. An error that other code sends meanwhile is that of a timeout. */
  readonly isInHandler: () => boolean;
  /** Starts the time limit for a reply that may never come. */
  readonly startLimit: (onEnd: () => void) => { clear(): void };
}
