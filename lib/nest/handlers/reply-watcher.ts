import { nextTick } from '../../common/async/native-scheduling.js';

/** `unanswered`: a broker got no acknowledgement within the time limit, and will deliver the message again. */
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
  /** Whether the running code is in the handler's async context. */
  readonly isInHandler: () => boolean;
  /** Starts the time limit for a reply that may never come. */
  readonly startLimit: (onEnd: () => void) => { clear(): void };
}

/**
 * Call for a reply from outside the handler's async context. A timeout sends such a reply and leaves the handler
 * running. The handler's own callback on a shared connection sends one too, but the handler then ends at once.
 *
 * @param disregard called when all pending Promise callbacks have run, and so after such a handler has been judged
 */
export function unlessHandlerEndsNow(disregard: () => void): void {
  void Promise.resolve().then(() => nextTick(disregard));
}
