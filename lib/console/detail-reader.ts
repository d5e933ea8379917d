import type { QueueService } from '../queues/queue.service.js';
import type { Clock } from '../common/clock.js';
import { LockConfigurationError } from '../common/errors.js';
import type { Lookout } from './lookout.js';
import { ReadLimiter } from './read-limiter.js';
import { Refusal } from './request-errors.js';
import type { DeadLetterList, RunDetails } from './state.js';
import { cut } from './text.js';

/** Lower than for locks, because a page of dead letters carries its payloads. */
const MAX_IN_FLIGHT = 8;
const MAX_TEXT_LENGTH = 2_000;

/** Reads single runs and dead letters on demand. They are not part of the shared snapshot. */
export class DetailReader {
  private readonly limiter: ReadLimiter;

  constructor(
    private readonly lookout: Lookout,
    private readonly queues: QueueService,
    clock: Clock,
  ) {
    this.limiter = new ReadLimiter(clock, MAX_IN_FLIGHT);
  }

  async run(id: string): Promise<RunDetails> {
    const { stale } = await this.lookout.look();
    const run = await this.limiter.run(() => this.lookout.jobs.details(id));
    if (run) return run;
    if (stale) throw new Refusal(503, 'The run could not be loaded, because the lock server cannot be read.');
    throw new Refusal(404, 'This run has not started yet, or is no longer kept.');
  }

  async deadLetters(
    queue: string,
    cursor: string | undefined,
    showsPayloads: boolean,
  ): Promise<DeadLetterList> {
    const page = await this.limiter
      .run(() => this.queues.listDead(queue, { cursor }))
      .catch((error: unknown) => {
        throw error instanceof LockConfigurationError ? new Refusal(400, error.message) : error;
      });
    const rows = page.messages.map(({ id, key, data, death: { reason, deliveries, agoMs, error } }) => ({
      id,
      reason: cut(reason),
      deliveries,
      diedMs: Math.round(this.lookout.nowMs - agoMs),
      ...(key !== undefined && { key: cut(key) }),
      ...(error !== undefined && { error: cut(error, MAX_TEXT_LENGTH) }),
      ...(showsPayloads && { data: cut(JSON.stringify(data), MAX_TEXT_LENGTH) }),
    }));
    return { rows, ...(page.cursor !== undefined && { next: page.cursor }) };
  }
}
