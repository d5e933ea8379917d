/** Reports problems with a backend's address without revealing its password. */
import { BackendError } from '../../../spi/backend-error.js';
import type { BackendContext } from '../../../spi/lock-backend.js';
import { splitUrl } from './connection-string.js';
import { addressOption } from './remedies.js';
import { ESCAPE_PASSWORD, invalidUrl, unreadableUrl } from './unreadable-url.js';

/** Query parameters whose values may legitimately contain `@` or a password. */
const FREE_TEXT_PARAMETER = /^\w*(?:user|name|password|prefix)\d?=/i;

/** Logs a problem that does not prevent startup. */
export function reportWarning(context: Pick<BackendContext, 'report'>, message: string): void {
  context.report(new BackendError(message, 'denied'));
}

/**
 * Collects the findings about a backend's address and applies them at startup.
 *
 * A driver that misreads a URL prints parts of the password as a host, path or database name, where no filter
 * can recognize them. An address that cannot work therefore never reaches the driver. A doubtful one is tried,
 * and the driver's error is withheld if it fails.
 */
export class ConnectionDiagnostics {
  private readonly warnings = new Set<string>();
  private rejection: BackendError | undefined;
  private suspicion: { readonly reason: string; readonly mayRetry: boolean } | undefined;
  private isHostMissing = false;
  private credentialProblem: string | undefined;

  /**
   * @param factory the function that received the address, such as `redis`
   * @param example a well-formed address
   */
  constructor(
    readonly factory: string,
    private readonly example: string,
  ) {}

  /** The text to print in place of a driver's connection error, if that could reveal a password. */
  get withheldReason(): string | undefined {
    return this.suspicion?.reason;
  }

  /** Whether startup will fail without connecting. */
  get isRejected(): boolean {
    return this.rejection !== undefined;
  }

  warn(...messages: readonly string[]): void {
    for (const message of messages) this.warnings.add(message);
  }

  /** Makes startup fail without connecting. Without a reason, the error advises escaping the password. */
  reject(reason?: string): void {
    this.rejection ??= invalidUrl(this.factory, this.example, reason);
  }

  /** Replaces the startup error, should there be one. */
  suspect(reason: string): void {
    this.suspicion ??= { reason: `${reason}; use the form ${this.example}`, mayRetry: false };
  }

  noteMissingHost(): void {
    this.isHostMissing = true;
    this.warn(
      `There is no host in ${addressOption(this.factory)}, so localhost is used, and instances on other machines do not share these locks. Set the host explicitly.`,
    );
  }

  /** Warns, and replaces the error of a rejected login, which would blame the password's value. */
  noteUnusableCredential(problem: string): void {
    this.credentialProblem ??= problem;
    this.warn(`${this.factory}() cannot use a credential: ${problem}.`);
  }

  /** Looks for signs that a delimiter has moved part of the password out of the credentials. */
  checkCredentials(url: string): void {
    const { hosts, path, query, fragment } = splitUrl(url);
    const parameters = query.split('&').filter((pair) => !FREE_TEXT_PARAMETER.test(pair));
    if (/@|(?:password|pwd)\s*=/i.test([hosts, path, ...parameters, fragment].join(' ')))
      this.suspectCredentials();
  }

  suspectCredentials(): void {
    const reason = `its credentials seem to be misplaced, so the details are not shown: ${ESCAPE_PASSWORD}`;
    // A database or path may really contain an @, and its server may still be starting.
    this.suspicion ??= { reason, mayRetry: true };
  }

  /**
   * Reports the warnings once, then connects.
   *
   * @throws BackendError without any part of the password
   */
  async connect<T>(context: Pick<BackendContext, 'report'>, open: () => Promise<T>): Promise<T> {
    if (this.rejection) throw this.rejection;
    for (const message of this.warnings) reportWarning(context, message);
    this.warnings.clear();
    try {
      return await open();
    } catch (error) {
      throw this.explain(error);
    }
  }

  private explain(error: unknown): unknown {
    const { factory, example, suspicion } = this;
    const known = error instanceof BackendError ? error : unreadableUrl(factory, example, error);
    if (known?.code === 'BACKEND_URL_INVALID') return known;
    const failed = `Cannot connect to ${addressOption(factory)}`;
    if (suspicion) {
      const certainty = suspicion.mayRetry && known ? known.certainty : 'denied';
      return new BackendError(`${failed}: ${suspicion.reason}.`, certainty, { code: 'BACKEND_URL_INVALID' });
    }
    if (this.credentialProblem && known?.certainty === 'denied' && /password/.test(known.message))
      return new BackendError(
        `Cannot log in at ${addressOption(factory)}: ${this.credentialProblem}.`,
        'denied',
      );
    if (!this.isHostMissing || known?.code !== 'BACKEND_UNREACHABLE') return error;
    return new BackendError(
      `${failed}: it has no host, and localhost cannot be reached. Check that the setting is defined.`,
      'unknown',
      { code: known.code, cause: known },
    );
  }
}
