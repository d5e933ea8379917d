import { quote } from '../../common/errors/errors.js';
import { needsCaller, needsReader, needsSubscriber } from '../lease/lazy-result.js';
import type { LockEvents } from '../telemetry/events.js';
import { WarnOnce } from '../../common/errors/warn-once.js';

/** Logs unsafe usage once per call site. */
export class UsageWarnings {
  private readonly logged = new WarnOnce();

  constructor(private readonly events: LockEvents) {}

  once(id: string, message: string): void {
    if (this.logged.markIfNew(id)) this.events.log?.warn?.(message);
  }

  /** Warns if the callback of `using` or `wrap` has returned work that would start only after the release. */
  checkResult(result: unknown, key: string, pattern: string | undefined, callback: unknown): void {
    if (needsSubscriber(result) || needsReader(result))
      this.once(
        `lazy ${pattern} ${String(callback)}`,
        `The callback of using() or wrap() for ${quote(key)} returned an Observable or a stream, which runs after the lock is released. Await it inside the callback, with lastValueFrom() or pipeline().`,
      );
    if (typeof result === 'function' && needsCaller(result))
      this.once(
        `task ${pattern} ${String(callback)}`,
        `The callback of using() or wrap() for ${quote(key)} returned a function, whose work runs after the lock is released. Await the work inside the callback. If the function is only a value, return it inside an object.`,
      );
  }
}
