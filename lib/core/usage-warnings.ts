import type { LockEvents } from './events.js';

const MAX_SITES = 1_000;

/** Logs unsafe usage once per call site. */
export class UsageWarnings {
  private readonly logged = new Set<string>();

  constructor(private readonly events: LockEvents) {}

  once(id: string, message: string): void {
    if (this.logged.has(id) || this.logged.size >= MAX_SITES) return;
    this.logged.add(id);
    this.events.log?.warn?.(message);
  }
}

/** The stack frame that called the lock service. Slow: call it only to report a problem. */
export function callSite(service: object): string {
  for (const name of ['using', 'acquire', 'tryAcquire']) {
    const trace = new Error('call site');
    // keeps only the callers of that method, and no frames if it is not on the stack
    Error.captureStackTrace(trace, Reflect.get(service, name) as () => unknown);
    const frame = trace.stack?.split('\n')[1]?.trim();
    if (frame) return frame;
  }
  return 'unknown call site';
}
