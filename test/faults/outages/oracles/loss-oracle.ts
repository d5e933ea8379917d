import type { LockEvent } from 'nestjs-interlock';
import { BoundedMap } from '../bounded-map.js';
import type { Role } from '../instance.js';
import type { Report } from '../report.js';

/** Checks the events of the instances for unexplained losses, and for timeouts of the rival. */
export class LossOracle {
  private readonly expiriesMs = new BoundedMap<number>();

  constructor(private readonly report: Report) {}

  /** Call it when the work ends. A release that is delayed past the end of the lease may find the lock gone. */
  endWork(key: string, fence: bigint, expiresInMs: number): void {
    this.expiriesMs.set(`${key} ${fence}`, this.report.now() + expiresInMs);
  }

  observe({ name, isRival }: Role, event: LockEvent): void {
    const { report } = this;
    if (event.type === 'lost') {
      report.counts.losses++;
      report.note(event.key, `${name} lost it: ${event.reason}`);
      const isValid = report.now() < (this.expiriesMs.get(`${event.key} ${event.fence}`) ?? Infinity);
      // Nothing forces a release, and the servers lose no data.
      if (event.reason === 'gone' && isValid)
        report.violate('unexplained-loss', event.key, `of ${name} after ${Math.round(event.heldMs)} ms`);
      if (event.reason === 'silent' && isRival) report.rivalTimedOut(`it could not renew ${event.key}`);
    } else if (event.type === 'released') {
      if (!isRival) report.note(event.key, `${name} released it, wasHeld ${String(event.wasHeld)}`);
    } else if (event.type === 'release-failed' || event.type === 'cleanup-owed') {
      report.note(event.key, `${name} ${event.type}`);
      if (isRival) report.rivalTimedOut(`${event.type} ${event.key}: ${event.error.message}`);
    } else if (event.type === 'cleanup-paid' || event.type === 'cleanup-expired') {
      report.note(event.key, `${name} ${event.type}`);
    }
  }
}
