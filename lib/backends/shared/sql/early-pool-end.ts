import { BackendError } from '../../../spi/backend-error.js';
import { isMissing } from './dropped-tables.js';
import { REFUSALS } from './sql-error.js';
import type { SqlSession } from './sql-session.js';

/**
 * Stops the retries for dropped tables if the application ends its pool in `onModuleDestroy` or
 * `beforeApplicationShutdown`. A test may drop them before `app.close()`, and retries on the copy of the pool would outlast
 * its timeout. A pool that ends later keeps its retries, because renamed tables can come back.
 */
export class EarlyPoolEnd {
  private session: SqlSession | undefined;
  /** Undefined until those hooks have finished. */
  private hasHappened: boolean | undefined;

  /** Starts over if the backend has opened another session. */
  follow(session: SqlSession): void {
    if (session !== this.session) this.hasHappened = undefined;
    this.session = session;
  }

  readonly check = (): void => {
    this.hasHappened = this.session?.isPoolEnded;
  };

  watch<T>(statement: Promise<T>): Promise<T> {
    return statement.catch(this.onError);
  }

  private readonly onError = (error: unknown): never => {
    if (!isMissing(error) && !lacksDatabase(error)) throw error;
    if (!(this.hasHappened ?? this.session?.isPoolEnded)) throw error;
    const { message, certainty, cause, code, serverMessage } = error;
    throw new BackendError(message, certainty, { cause, code, serverMessage, isFinal: true });
  };
}

/** This refusal has no error code of its own. */
function lacksDatabase(error: unknown): error is BackendError {
  return error instanceof BackendError && error.message.includes(REFUSALS.database);
}
