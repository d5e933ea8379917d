/** Warns of guarded code that returns its work as a function. Nothing can hold a lock for that without calling it. */
import { WarnOnce } from '../../common/errors/warn-once.js';
import { needsCaller } from '../../core/lease/lazy-result.js';
import { nestLogSink } from '../logging/log-sink.js';

const RECIPE =
  'Await the work before returning. If callers need a task, guard a method run() that awaits the work, and return () => this.run(…) from an unguarded one. If the function is only a value, return it inside an object.';

const warned = new WarnOnce();

/**
 * Logs once per method, however many decorators it has.
 *
 * @param guard its usage, such as `@Locked('key')`
 */
export function warnOfReturnedFunction(guard: string, site: string, result: unknown): void {
  if (!needsCaller(result) || !warned.markIfNew(site)) return;
  nestLogSink('LockService').warn(
    `The result of ${site} is a function, which ${guard.replace(/^(@\w+).*/, '$1')} does not call, so its work runs later without that guarantee, or never. ${RECIPE}`,
  );
}
