import { quote } from '../../common/errors/errors.js';
import { needsCaller, needsReader, needsSubscriber, refuseObservable } from '../lease/lazy-result.js';
import type { LockEvents } from '../telemetry/events.js';
import { WarnOnce } from '../../common/errors/warn-once.js';

/** Logs unsafe usage once per call site. */
export class UsageWarnings {
  private readonly logged = new WarnOnce();

  constructor(private readonly events: LockEvents) {}

  once(id: string, message: string): void {
    if (this.logged.markIfNew(id)) this.events.log?.warn?.(message);
  }

  /**
   * Warns if the callback of `using` or `wrap` has returned work that would start only after the release.
   *
   * @throws LockConfigurationError for an Observable
   */
  checkResult(result: unknown, key: string, pattern: string | undefined, callback: unknown): void {
    if (needsSubscriber(result)) refuseObservable(`using() or wrap() for ${quote(key)}`);
    if (needsReader(result))
      this.once(
        `lazy ${pattern} ${String(callback)}`,
        `The callback of using() or wrap() for ${quote(key)} returned a stream, which is read after the lock is released. Await pipeline() inside the callback.`,
      );
    if (typeof result === 'function' && needsCaller(result))
      this.once(
        `task ${pattern} ${String(callback)}`,
        `The callback of using() or wrap() for ${quote(key)} returned a function, whose work runs after the lock is released. Await the work inside the callback. If the function is only a value, return it inside an object.`,
      );
  }
}
