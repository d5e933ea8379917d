/** Serves the run details and dead-letter pages of the console. */
import type { QueueService } from '../../queues/queue.service.js';
import type { Clock } from '../../common/clock.js';
import { LockConfigurationError } from '../../common/errors.js';
import type { SnapshotPoller } from './snapshot-poller.js';
import { ReadLimiter } from './read-limiter.js';
import { HttpError } from '../http/request-errors.js';
import type { DeadLetterList, RunDetails } from '../state.js';
import { ellipsize } from '../display-values.js';

/** Lower than for locks, because a page of dead letters carries its payloads. */
const MAX_IN_FLIGHT = 8;
const MAX_TEXT_LENGTH = 2_000;

/** Reads single runs and dead letters on demand. They are not part of the shared snapshot. */
export class DetailReader {
  private readonly limiter: ReadLimiter;

  constructor(
    private readonly poller: SnapshotPoller,
    private readonly queues: QueueService,
    clock: Clock,
  ) {
    this.limiter = new ReadLimiter(clock, MAX_IN_FLIGHT);
  }

  async run(id: string): Promise<RunDetails> {
    const { stale } = await this.poller.latest();
    const run = await this.limiter.run(() => this.poller.jobs.details(id));
    if (run) return run;
    if (stale)
      throw new HttpError(503, 'The run could not be loaded, because the lock server cannot be read.');
    throw new HttpError(404, 'This run has not started yet, or is no longer kept.');
  }

  async deadLetters(
    queue: string,
    cursor: string | undefined,
    showsPayloads: boolean,
  ): Promise<DeadLetterList> {
    const page = await this.limiter
      .run(() => this.queues.listDead(queue, { cursor }))
      .catch((error: unknown) => {
        throw error instanceof LockConfigurationError ? new HttpError(400, error.message) : error;
      });
    const rows = page.messages.map(({ id, key, data, death: { reason, deliveries, agoMs, error } }) => ({
      id,
      reason: ellipsize(reason),
      deliveries,
      diedMs: Math.round(this.poller.nowMs - agoMs),
      ...(key !== undefined && { key: ellipsize(key) }),
      ...(error !== undefined && { error: ellipsize(error, MAX_TEXT_LENGTH) }),
      ...(showsPayloads && { data: ellipsize(JSON.stringify(data), MAX_TEXT_LENGTH) }),
    }));
    return { rows, ...(page.cursor !== undefined && { next: page.cursor }) };
  }
}
