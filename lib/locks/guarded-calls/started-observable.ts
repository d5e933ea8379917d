/** Follows a returned Observable whose work must not depend on a subscriber. */
import { Observable, ReplaySubject, type Connectable, type Observer } from 'rxjs';
import { hasConnectableSource, needsSubscriber } from '../../core/lease/lazy-result.js';
import { TeardownSafeSubscriber } from '../../nest/methods/teardown-errors.js';
import { abandon } from '../../nest/handlers/abandoned-call.js';
import type { RunningCall } from './guarded-call.js';
import { ttlOf } from './stream-watcher.js';

/** The results of {@link startIfRunning}, which the other guards of a method must follow too. */
const started = new WeakSet<object>();

/**
 * Subscribes at once if the work has begun: a connectable source, as from `ClientProxy.emit()`, runs by itself, and a
 * once-per-key handler has done a part of its work although Nest may never subscribe. The first subscriber receives what
 * it has missed.
 *
 * @param guarded the source under its lock
 * @param offerMs how long the first subscriber may take
 */
export function startIfRunning(
  source: Observable<unknown>,
  guarded: Observable<unknown>,
  { context, lease, call: { once, request } }: RunningCall,
  offerMs: number,
): Observable<unknown> {
  if (!hasConnectableSource(source) && !started.has(source) && !(once && request)) return guarded;
  let missed: ReplaySubject<unknown> | undefined = new ReplaySubject();
  let sink: Observer<unknown> = missed;
  const early = guarded.subscribe(
    new TeardownSafeSubscriber({
      next: (value) => sink.next(value),
      error: (error: unknown) => sink.error(error),
      complete: () => sink.complete(),
    }),
  );
  const giveUp = (): void => {
    missed = undefined;
    abandon({ call: request }, () => early.unsubscribe());
  };
  // Without a request, giving up cancels the work at once, which would let a duplicate repeat it.
  const timer = context.clock.setTimer(giveUp, request || !once ? offerMs : ttlOf(lease), true);
  early.add(() => timer.clear());
  const result = new Observable((subscriber) => {
    const replay = missed;
    if (!replay) return guarded.subscribe(subscriber);
    timer.clear();
    [missed, sink] = [undefined, subscriber];
    replay.subscribe(subscriber);
    return early;
  });
  started.add(result);
  if (needsSubscriber(source)) return result;
  return Object.assign(result, { connect: () => (source as Connectable<unknown>).connect() });
}
