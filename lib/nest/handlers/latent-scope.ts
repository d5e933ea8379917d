/**
 * Covers the requests of a class that shows no way to a lock or to `holdUntil: 'request'`. Its code can still get there,
 * through `app.get()`, a static field or an event.
 */
import { StreamableFile } from '@nestjs/common';
import { isObservable } from 'rxjs';
import { RequestScope, requestLocks } from '../../core/boundaries/request-scope.js';

/** After this many requests, a handler is no longer tracked, unless the process has used `holdUntil: 'request'`. */
const MAX_UNUSED_SCOPES = 1_000;
const requestCounts = new WeakMap<object, number>();

/** A scope that no call sees until one asks for it, so that other calls behave alike with and without it. */
export class LatentScope extends RequestScope {
  override isLatent = true;

  /** @param onUse makes the later requests of the class get an ordinary scope */
  constructor(private readonly onUse: () => void) {
    super();
  }

  override activate(): void {
    if (this.isLatent) this.onUse();
    this.isLatent = false;
  }
}

/** Counts a request of the handler. Tracking costs several percent of a request, which most applications would waste. */
export function needsLatentScope(method: object): boolean {
  if (requestLocks.areUsed) return true;
  const count = requestCounts.get(method) ?? 0;
  if (count < MAX_UNUSED_SCOPES) requestCounts.set(method, count + 1);
  return count < MAX_UNUSED_SCOPES;
}

/** A handler that returns a stream or an Observable stays tracked, because a guard may need to know if its client leaves. */
export function watchLatentResult(method: object, result: Promise<unknown>): Promise<unknown> {
  const onResult = (value: unknown): void => {
    if (isObservable(value) || value instanceof StreamableFile) requestCounts.delete(method);
  };
  result.then(onResult, () => undefined);
  return result;
}
