import { Subject, takeUntil, type Observable, type Subscriber } from 'rxjs';
import { currentScope, runAsSubscriber } from '../../core/context.js';

/** Resolves when the last value has been read, where that takes longer than to hand it out. */
export type Reading = (last: unknown) => Promise<void> | undefined;

/**
 * Passes everything on, and resolves when the source has ended, or was unsubscribed because nobody listens.
 *
 * @param keeps to the first result at least
 */
export function pass(
  source: Observable<unknown>,
  subscriber: Subscriber<unknown>,
  gone: AbortSignal,
  { keeps = false, reading }: { readonly keeps?: boolean; readonly reading?: Reading | undefined },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const ended = new Subject<void>();
    // only a source that runs under a lock has `reading`
    const scope = reading && currentScope();
    let isKept = keeps;
    let last: unknown;
    const end = (): void => {
      if (gone.aborted && !isKept) ended.next();
    };
    gone.addEventListener('abort', end);
    // not by the subscription: a source may emit, and its listener leave, before there is one
    source.pipe(takeUntil(ended)).subscribe({
      next: (value) => {
        isKept = false;
        last = value;
        runAsSubscriber(scope, () => subscriber.next(value));
        end();
      },
      error: reject,
      complete: () => {
        const read = reading?.(last);
        // whoever is to read it waits for the end
        if (read) runAsSubscriber(scope, () => subscriber.complete());
        resolve(read);
      },
    });
  });
}
