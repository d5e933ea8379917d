import { HttpStatus } from '@nestjs/common';
import { LockDuplicateError, NotLeaderError, type LockError } from '../common/errors/errors.js';
import type { Clock } from '../common/time/clock.js';
import { BurstLogger } from '../nest/logging/burst-logger.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import { refusalFor } from './refusal.js';

/** Logs the requests that the module answers with 409 or 503, because Nest and error trackers ignore those statuses. */
export class RefusalLogger {
  private readonly logger = nestLogSink('LockExceptionFilter');
  private readonly lines: BurstLogger;

  constructor(clock: Clock) {
    this.lines = new BurstLogger(clock, (count, codes) =>
      this.logger.warn(`${count} more requests were refused, with ${codes}.`),
    );
  }

  add(error: LockError): void {
    // A duplicate and a call on a follower are part of normal operation.
    if (error instanceof LockDuplicateError || error instanceof NotLeaderError) return;
    const status: HttpStatus = refusalFor(error).statusCode;
    if (status !== HttpStatus.CONFLICT && status !== HttpStatus.SERVICE_UNAVAILABLE) return;
    this.lines.add({ source: error.code }, () =>
      this.logger.warn(`A request was refused with status ${status}: ${error.message}`),
    );
  }

  close(): void {
    this.lines.flush();
  }
}
