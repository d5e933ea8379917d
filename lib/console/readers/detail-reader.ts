/** Serves the run details and message pages of the console. */
import { isListedState, LIST_METHODS } from '../../queues/listing/message-list.js';
import type { QueueService } from '../../queues/queue.service.js';
import type { Clock } from '../../common/time/clock.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { SnapshotPoller } from './snapshot-poller.js';
import { ReadLimiter } from './read-limiter.js';
import { HttpError } from '../http/request-errors.js';
import type { DeadLetterList, MessageList, RunDetails } from '../state.js';
import { ellipsize, ellipsizeBytes } from '../display-values.js';

/** Lower than for locks, because a page of dead letters carries its payloads. */
const MAX_IN_FLIGHT = 8;
/** These keep a page of messages under 12 kB. */
const MESSAGES_PER_PAGE = 10;
const MAX_KEY_BYTES = 200;
const MAX_PAYLOAD_BYTES = 750;

/** Reads single runs and queue messages on demand. They are not part of the shared snapshot. */
export class DetailReader {
  private readonly limiter: ReadLimiter;

  constructor(
    private readonly poller: SnapshotPoller,
    private readonly queues: QueueService,
    clock: Clock,
  ) {
    this.limiter = new ReadLimiter(clock, MAX_IN_FLIGHT);
  }

  async run(id: string, showsResult: boolean): Promise<RunDetails> {
    const { stale } = (await this.poller.latest()).summary;
    const run = await this.limiter.run(() => this.poller.jobs.run(id, showsResult));
    if (run) return run;
    if (stale)
      throw new HttpError(503, 'The run could not be loaded, because the lock server cannot be read.');
    throw new HttpError(404, 'This run has not started yet, or is no longer kept.');
  }

  /** The payloads are complete. The queue bounds the size of a page. */
  async deadLetters(
    queue: string,
    cursor: string | undefined,
    showsPayloads: boolean,
  ): Promise<DeadLetterList> {
    const page = await this.readPage(() => this.queues.listDead(queue, { cursor }));
    const rows = page.messages.map(({ id, key, data, death: { reason, deliveries, agoMs, error } }) => ({
      id,
      reason: ellipsize(reason),
      deliveries,
      diedMs: Math.round(this.poller.nowMs - agoMs),
      ...(key !== undefined && { key: ellipsize(key) }),
      ...(error !== undefined && { error }),
      ...(showsPayloads && { data: JSON.stringify(data) }),
    }));
    return { rows, ...(page.cursor !== undefined && { next: page.cursor }) };
  }

  async messages(
    queue: string,
    state: string,
    cursor: string | undefined,
    showsPayloads: boolean,
  ): Promise<MessageList> {
    if (!isListedState(state)) throw new HttpError(400, 'state must be waiting, in-flight or delayed.');
    const list = LIST_METHODS[state];
    const page = await this.readPage(() => this.queues[list](queue, { limit: MESSAGES_PER_PAGE, cursor }));
    const rows = page.messages.map(({ id, key, data, deliveries, blocked, dueInMs, heldMs }) => ({
      id,
      deliveries,
      blocked,
      ...(key !== undefined && { key: ellipsizeBytes(key, MAX_KEY_BYTES) }),
      ...(dueInMs !== undefined && { dueMs: Math.round(this.poller.nowMs + dueInMs) }),
      ...(heldMs !== undefined && { deliveredMs: Math.round(this.poller.nowMs - heldMs) }),
      ...(showsPayloads && { data: ellipsizeBytes(JSON.stringify(data), MAX_PAYLOAD_BYTES) }),
    }));
    return { rows, ...(page.cursor !== undefined && { next: page.cursor }) };
  }

  /** Reports an invalid queue name or cursor as status 400. */
  private readPage<T>(read: () => Promise<T>): Promise<T> {
    return this.limiter.run(read).catch((error: unknown) => {
      throw error instanceof LockConfigurationError ? new HttpError(400, error.message) : error;
    });
  }
}
