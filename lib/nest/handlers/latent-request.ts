import { finalize, Observable } from 'rxjs';
import { setImmediate } from '../../common/async/native-scheduling.js';
import { RequestScope, requestLocks } from '../../core/boundaries/request-scope.js';
import { needsSubscriber } from '../../core/lease/lazy-result.js';

/** After this many requests, a handler gets no scope, unless the process has used `holdUntil: 'request'`. */
const MAX_UNUSED_SCOPES = 1_000;
const requestCounts = new WeakMap<object, number>();

/** Counts a request of the handler. Even a latent scope costs a few percent, which is wasted in most applications. */
export function needsLatentScope(method: object): boolean {
  if (requestLocks.areUsed) return true;
  const count = requestCounts.get(method) ?? 0;
  if (count < MAX_UNUSED_SCOPES) requestCounts.set(method, count + 1);
  return count < MAX_UNUSED_SCOPES;
}

/**
 * The scope of a request whose class shows no way to `holdUntil: 'request'`. Its code can still get there, through
 * `app.get()`, a static field or an event. The scope is invisible to all other calls until then, so that no behaviour
 * depends on whether a request has one. It observes only the handler and the final result.
 */
export class LatentRequest extends RequestScope {
  override isLatent = true;

  /** @param onUse makes the later requests of the class get a full scope */
  constructor(private readonly onUse: () => void) {
    super();
  }

  override get isOpen(): boolean {
    return !this.isLatent && this.pending > 0;
  }

  override activate(): void {
    if (this.isLatent) this.onUse();
    this.isLatent = false;
  }

  /** Keeps the scope open until the handler settles, even if an interceptor stops waiting for it. */
  follow(result: Promise<unknown>): Promise<unknown> {
    const end = (): unknown => this.end();
    this.pending++;
    result.then(end, end);
    return result;
  }

  /** Called with the request's result. Ends the scope or, for an Observable, lets Nest's subscription end it. */
  finish(result: unknown, wrap: (result: unknown) => unknown): unknown {
    const value = wrap(needsSubscriber(result) ? this.reopenFor(result) : result);
    return this.end()?.then(() => value) ?? value;
  }

  async fail(error: unknown): Promise<never> {
    await this.end();
    throw error;
  }

  private reopenFor(result: Observable<unknown>): Observable<unknown> {
    // Nest subscribes within this tick or never, and locks that the scope already has must last until then.
    const endOffer = this.extend();
    if (this.isOpen) setImmediate(endOffer);
    const end = (): void => void this.end();
    return new Observable((subscriber) => {
      this.pending++;
      endOffer();
      return this.enter(() => result.pipe(finalize(end)).subscribe(subscriber));
    });
  }
}
