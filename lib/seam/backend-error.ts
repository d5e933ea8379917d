/**
 * What a failed backend call says about the server's state.
 *
 * - `denied`: the server refused, or was never reached; nothing has been changed by this call.
 * - `unknown`: it may or may not have been carried out (the reply was lost, the connection broke).
 *
 * Taking an unknown outcome for a denial leaves ghosts behind; taking it for a loss throws away good leases.
 */
export type Certainty = 'denied' | 'unknown';

/** What may be known of a {@link BackendError} beside its message. */
export interface BackendErrorOptions {
  readonly cause?: unknown;
  readonly code?: string | undefined;
  readonly said?: string | undefined;
  readonly isFinal?: true | undefined;
  readonly node?: string | undefined;
}

/** The only error that a method of a {@link LockBackend} may reject with. */
export class BackendError extends Error {
  override readonly name = 'BackendError';
  /**
   * Stable identifier of the cause, such as `BACKEND_UNREACHABLE`. Defaults to `BACKEND_DENIED` or
   * `BACKEND_OUTCOME_UNKNOWN`, according to `certainty`.
   */
  declare readonly code: string;
  /** What it says about the server's state. */
  readonly certainty: Certainty;
  /** Whether no repetition can ever succeed, because whatever led to the server is gone for good. */
  declare readonly isFinal?: true;
  /** What in its message are the server's own words: they may name the user, so telemetry leaves them out. */
  declare readonly said?: string;
  /** The server that cannot be reached, as `LockBackend.nodes` calls it; the log tells of it once then. */
  declare readonly node?: string;

  /**
   * @param message a sentence that says what failed, why, and, where there is one, the remedy
   */
  constructor(message: string, certainty: Certainty, options: BackendErrorOptions = {}) {
    super(message, options);
    this.certainty = certainty;
    // A subclass may define `code` on its prototype, possibly as a getter without a setter.
    if (!Reflect.has(this, 'code'))
      this.code = options.code ?? (certainty === 'denied' ? 'BACKEND_DENIED' : 'BACKEND_OUTCOME_UNKNOWN');
    for (const name of ['isFinal', 'said', 'node'] as const)
      if (options[name] !== undefined) Object.defineProperty(this, name, { value: options[name] });
  }

  /** @internal This package may be loaded twice, as ES module and as CommonJS; so it goes by the name. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (!(value instanceof Error) || value.name !== 'BackendError') return false;
    const { certainty } = value as Partial<BackendError>;
    return certainty === 'denied' || certainty === 'unknown';
  }
}
