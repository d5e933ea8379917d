/**
 * The end of an Observable runs the application's teardowns, such as `finalize` callbacks, and RxJS throws their errors
 * at whichever code has ended it. Nest's own subscriptions survive that. Ours must too, and must still release their locks.
 */
import { Subscriber, UnsubscriptionError, type Observer } from 'rxjs';
import { describeError } from '../../common/errors/describe-error.js';
import { nestLogSink } from '../logging/log-sink.js';

const log = nestLogSink('LockService');

/** Completes, fails or unsubscribes a subscriber, and logs the error of a teardown instead of throwing it. */
export function endSafely(end: () => void): void {
  try {
    end();
  } catch (thrown) {
    const causes: readonly unknown[] = thrown instanceof UnsubscriptionError ? thrown.errors : [thrown];
    for (const { error, stack } of causes.map((cause) => describeError(cause)))
      log.error(`The teardown of an Observable, such as a finalize() callback, has failed: ${error}`, stack);
  }
}

/**
 * Use it in place of `subscribe(observer)`, which makes the error of a teardown an uncaught exception. It exists before
 * its subscription, and so can also stop a synchronous source.
 */
export class TeardownSafeSubscriber extends Subscriber<unknown> {
  constructor(observer: Observer<unknown>) {
    // oxlint-disable-next-line typescript/no-deprecated -- RxJS 7 exports no other way to create one
    super(observer);
  }

  override error(error?: unknown): void {
    endSafely(() => super.error(error));
  }

  override complete(): void {
    endSafely(() => super.complete());
  }

  override unsubscribe(): void {
    if (!this.closed) endSafely(() => super.unsubscribe());
  }
}
