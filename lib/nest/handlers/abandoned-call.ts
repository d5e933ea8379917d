/** Tells a transport or an interceptor that drops a result, after a disconnect or a timeout, from any other subscriber or reader. */
import { Observable } from 'rxjs';
import { needsSubscriber } from '../../core/lease/lazy-result.js';
import type { HandlerCall } from './handler-call.js';
import { TeardownSafeSubscriber } from '../methods/teardown-errors.js';
import { noteReply } from '../streams/sent-stream.js';

export interface Abandonment {
  call?: HandlerCall | undefined;
  /** Whether a guard has already waited for the work, so that the guards inside it do not wait again. */
  isFinal?: boolean | undefined;
}

const SHARED = Symbol.for('nestjs-interlock.abandoned-call');
const shared = globalThis as { [SHARED]?: Abandonment };
/** The call whose result is being unsubscribed right now. RxJS tears a chain down synchronously. */
export const abandonment: Readonly<Abandonment> = (shared[SHARED] ??= {});

/** Sets {@link abandonment} for the duration of `unsubscribe`. */
export function abandon({ call, isFinal }: Abandonment, unsubscribe: () => void): void {
  const outer = { call: abandonment.call, isFinal: abandonment.isFinal };
  Object.assign(abandonment, { call, isFinal });
  try {
    unsubscribe();
  } finally {
    Object.assign(abandonment, outer);
  }
}

/** Passes the result of a handler or of its interceptors through, and reports if its subscriber drops it. */
export function reportAbandonment(call: HandlerCall, result: unknown): unknown {
  noteReply(call, result);
  if (!needsSubscriber(result)) return result;
  return new Observable((subscriber) => {
    if (subscriber.closed) return;
    let isFinished = false;
    const end = (notify: () => void): void => {
      isFinished = true;
      notify();
    };
    const inner = new TeardownSafeSubscriber({
      next: (value) => {
        noteReply(call, value);
        subscriber.next(value);
      },
      error: (error: unknown) => end(() => subscriber.error(error)),
      complete: () => end(() => subscriber.complete()),
    });
    // Added first, because the subscriber may leave on a synchronous value.
    subscriber.add(() => {
      if (!isFinished) abandon({ call, isFinal: abandonment.isFinal }, () => inner.unsubscribe());
    });
    result.subscribe(inner);
  });
}
