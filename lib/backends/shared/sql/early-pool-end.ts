import { BackendError } from '../../../spi/backend-error.js';
import { isMissing } from './dropped-tables.js';
import { REFUSALS } from './sql-error.js';

/**
 * Stops the retries for dropped tables if the application ends its pool in `onModuleDestroy` or
 * `beforeApplicationShutdown`. A test may drop them before `app.close()`, and retries on the copy of the pool would outlast
 * its timeout. A pool that ends later keeps its retries, because renamed tables can come back.
 */
export class EarlyPoolEnd {
  /** Undefined until those hooks have finished. */
  private hasHappened: boolean | undefined;

  /** @param isEnded whether the application has called `end()` on the pool that it supplied */
  constructor(private readonly isEnded: () => boolean) {}

  readonly check = (): void => {
    this.hasHappened = this.isEnded();
  };

  reset(): void {
    this.hasHappened = undefined;
  }

  watch<T>(statement: Promise<T>): Promise<T> {
    return (this.hasHappened ?? this.isEnded()) ? statement.catch(failIfDropped) : statement;
  }
}

function failIfDropped(error: unknown): never {
  if (!isMissing(error) && !lacksDatabase(error)) throw error;
  const { message, certainty, cause, code, serverMessage } = error;
  throw new BackendError(message, certainty, { cause, code, serverMessage, isFinal: true });
}

/** This refusal has no error code of its own. */
function lacksDatabase(error: unknown): error is BackendError {
  return error instanceof BackendError && error.message.includes(REFUSALS.database);
}
