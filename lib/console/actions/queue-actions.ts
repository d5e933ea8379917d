/** The console's admin actions on queues and dead letters. */
import { quote } from '../../common/errors/errors.js';
import { countText } from '../../core/holders/holder-text.js';
import { deadLetterQueueOf } from '../../queues/input/queue-name.js';
import { failAfter } from '../../queues/queue-errors.js';
import { rejectionText } from '../../queues/queue-reporter.js';
import type { QueueService } from '../../queues/queue.service.js';
import type { SnapshotPoller } from '../readers/snapshot-poller.js';
import type { ConsoleAnswer } from '../state.js';
import type { SingleAction } from './action-parser.js';
import { done, outdated, refused, unchanged } from './answers.js';

type QueueAction = Extract<SingleAction, { readonly queue: string }>;
type BulkAction = Extract<QueueAction, { readonly max?: unknown }>;

const LETTERS_PER_STEP = 100;
/** The time of a dead letter is computed from its age, so it is late by the latency of the read. */
const LATENCY_MS = 1_000;

export class QueueActions {
  constructor(
    private readonly queues: QueueService,
    private readonly poller: SnapshotPoller,
  ) {}

  async execute(action: QueueAction, by: string): Promise<ConsoleAnswer> {
    const answer = await this.change(action, by);
    // updates the page's counts; after a failure, the next poll does
    await this.poller.queues.read(action.queue).catch(() => undefined);
    return answer;
  }

  private async change(action: QueueAction, by: string): Promise<ConsoleAnswer> {
    const { queues } = this;
    const { queue } = action;
    const name = quote(queue);
    switch (action.type) {
      case 'reject-message':
        return this.reject(queue, action.id, by);
      case 'retry-dead-letter':
        return (await queues.retryDead(queue, action.id))
          ? done(`Moved ${quote(action.id)} back to ${name}.`)
          : noDeadLetter(queue, action.id);
      case 'delete-dead-letter':
        return (await queues.deleteDead(queue, action.id))
          ? done(`Deleted the dead letter ${quote(action.id)} of ${name}.`)
          : noDeadLetter(queue, action.id);
      case 'redrive-queue':
        return this.redrive(action);
      case 'purge-queue': {
        const count = await queues.purgeUntilEmpty(queue);
        return count > 0
          ? done(`Deleted ${countText(count, 'message')} of ${name}.`)
          : unchanged(`${name} has no waiting or delayed messages.`);
      }
      case 'purge-dead-letters': {
        const { count } = await this.takeSeen(action, (max) =>
          queues.purgeAtMost(deadLetterQueueOf(queue), max),
        );
        return count > 0
          ? done(`Deleted ${countText(count, 'dead letter')} of ${name}.`)
          : outdated(
              `Nothing was deleted, because ${name} no longer has the dead letters that you saw, or a consumer has taken them.`,
            );
      }
      case 'pause-queue':
        if ((await queues.inspect(queue)).paused) return unchanged(`${name} was already paused.`);
        await queues.pause(queue);
        return done(`Paused ${name}; no more messages will be delivered.`);
      case 'resume-queue':
        if (!(await queues.inspect(queue)).paused) return unchanged(`${name} is not paused.`);
        await queues.resume(queue);
        return done(`Resumed ${name}; its consumers can receive messages again.`);
    }
  }

  private async reject(queue: string, id: string, by: string): Promise<ConsoleAnswer> {
    const outcome = await this.queues.rejectWithOutcome(queue, id, `rejected by ${by}`);
    if (outcome === 'missing')
      return outdated(`${quote(queue)} no longer has the message ${quote(id)}; it may have been handled.`);
    this.poller.queues.forgetStuck(queue, id);
    return done(rejectionText(outcome, queue, id));
  }

  private async redrive(action: BulkAction): Promise<ConsoleAnswer> {
    const { queue } = action;
    const name = quote(queue);
    const { count, isFull } = await this.takeSeen(action, (max) => this.queues.redrive(queue, { max }));
    if (count === 0 && !isFull)
      return outdated(`Nothing was moved, because ${name} no longer has the dead letters that you saw.`);
    // the messages have moved, so a failed count must not fail the action
    const { dead } = await this.queues.inspect(queue).catch(() => ({ dead: 0 }));
    const moved = `Moved ${countText(count, 'dead letter')} back to ${name}.`;
    const why = isFull
      ? 'the queue may be full, or they have failed again'
      : 'they have failed since you looked';
    return { done: count > 0, says: dead > 0 ? `${moved} It still has ${dead}: ${why}.` : moved };
  }

  /**
   * Dead letters are listed, moved and deleted oldest first, so those that the operator saw are always at the front.
   *
   * @param take moves or deletes up to that many, and returns their number
   */
  private async takeSeen(
    { queue, max = Infinity, untilMs }: BulkAction,
    take: (max: number) => Promise<number>,
  ): Promise<{ readonly count: number; readonly isFull: boolean }> {
    const { queues, poller } = this;
    if (untilMs === undefined) {
      const count = Math.min(max, (await queues.inspect(queue)).dead);
      return { count: count && (await take(count)), isFull: true };
    }
    // learns the server's time
    await poller.latest();
    let count = 0;
    while (count < max) {
      const limit = Math.min(LETTERS_PER_STEP, max - count);
      const { messages } = await queues.listDead(queue, { limit }).catch(failAfter(count));
      const seen = messages.filter(({ death }) => poller.nowMs - death.agoMs <= untilMs + LATENCY_MS).length;
      if (seen === 0) break;
      const taken = await take(seen).catch(failAfter(count));
      count += taken;
      if (taken < seen) return { count, isFull: true };
    }
    return { count, isFull: false };
  }
}

function noDeadLetter(queue: string, id: string): ConsoleAnswer {
  return refused(`${quote(queue)} has no dead letter ${quote(id)}, or a consumer holds it.`);
}
