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
export function callSite(): string {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, 'stackTraceLimit', 30);
  const frames = String(new Error('call site').stack).split('\n');
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  const index = frames.findIndex((frame) => /\.(?:using|acquire|tryAcquire) /.test(frame));
  return (index < 0 ? undefined : frames[index + 1]?.trim()) ?? 'unknown call site';
}
