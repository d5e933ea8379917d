import type { LockEvents } from '../telemetry/events.js';
import type { ResolvedLockOptions } from './options.js';
import { WarnOnce } from '../../common/warn-once.js';

/** Logs unsafe usage once per call site. */
export class UsageWarnings {
  private readonly logged = new WarnOnce();

  constructor(private readonly events: LockEvents) {}

  once(id: string, message: string): void {
    if (this.logged.admit(id)) this.events.log?.warn?.(message);
  }
}

/** Records who called the lock service, unless a decorator has. Costs microseconds, so the fast path avoids it. */
export function withCallSite(options: ResolvedLockOptions, service: object): ResolvedLockOptions {
  if (options.site !== undefined || options.traces) return options;
  const traces = ['using', 'acquire', 'tryAcquire'].map((name) => {
    const trace = {};
    // keeps only the callers of that method, and no frames if it is not on the stack
    Error.captureStackTrace(trace, Reflect.get(service, name) as () => unknown);
    return trace;
  });
  return { ...options, traces };
}

/** The decorated method, or the stack frame that `withCallSite` recorded. Slow: call it only to report a problem. */
export function siteOf({ site, call, traces = [] }: ResolvedLockOptions): string {
  return (
    site ??
    traces.map(({ stack }) => stack?.split('\n')[1]?.trim()).find(Boolean) ??
    call?.source.site ??
    'unknown call site'
  );
}
