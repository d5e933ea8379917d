import type { LockEvents } from '../telemetry/events.js';
import { WarnOnce } from '../../common/errors/warn-once.js';

/** Logs unsafe usage once per call site. */
export class UsageWarnings {
  private readonly logged = new WarnOnce();

  constructor(private readonly events: LockEvents) {}

  once(id: string, message: string): void {
    if (this.logged.markIfNew(id)) this.events.log?.warn?.(message);
  }
}
