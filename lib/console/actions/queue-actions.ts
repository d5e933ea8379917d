/** The console's admin actions on queues and dead letters. */
import { quote } from '../../common/errors/errors.js';
import type { QueueService } from '../../queues/queue.service.js';
import type { SnapshotPoller } from '../readers/snapshot-poller.js';
import type { ConsoleAnswer } from '../state.js';
import type { SingleAction } from './action-parser.js';
import { done, outdated, refused, unchanged } from './answers.js';

type QueueAction = Extract<SingleAction, { readonly queue: string }>;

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
        return this.redrive(queue, action.max ?? Infinity, action.untilMs);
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
    const [name, message] = [quote(queue), quote(id)];
    const outcome = await this.queues.rejectWithOutcome(queue, id, `rejected by ${by}`);
    if (outcome === 'missing')
      return outdated(`${name} no longer has the message ${message}; it may have been handled.`);
    this.poller.queues.forgetStuck(queue, id);
    return done(
      outcome === 'moved'
        ? `Moved ${message} to the dead letters of ${name}.`
        : `The dead-letter queue of ${name} is full. ${message} will not be delivered again, but blocks its key until you retry or delete a dead letter.`,
    );
  }

  private async redrive(queue: string, max: number, untilMs: number | undefined): Promise<ConsoleAnswer> {
    const name = quote(queue);
    const { count, isFull } =
      untilMs === undefined
        ? { count: await this.queues.redrive(queue, max === Infinity ? {} : { max }), isFull: true }
        : await this.redriveUntil(queue, max, untilMs);
    if (count === 0 && !isFull)
      return outdated(`Nothing was moved, because ${name} no longer has the dead letters that you saw.`);
    // the messages have moved, so a failed count must not fail the action
    const { dead } = await this.queues.inspect(queue).catch(() => ({ dead: 0 }));
    const moved = `Moved ${count} dead ${count === 1 ? 'letter' : 'letters'} back to ${name}.`;
    const why = isFull
      ? 'the queue may be full, or they have failed again'
      : 'they have failed since you looked';
    return { done: count > 0, says: dead > 0 ? `${moved} It still has ${dead}: ${why}.` : moved };
  }

  /** Dead letters are listed and moved oldest first, so those that the operator saw are always at the front. */
  private async redriveUntil(
    queue: string,
    max: number,
    untilMs: number,
  ): Promise<{ readonly count: number; readonly isFull: boolean }> {
    const { queues, poller } = this;
    // learns the server's time
    await poller.latest();
    let count = 0;
    while (count < max) {
      const { messages } = await queues.listDead(queue, { limit: Math.min(LETTERS_PER_STEP, max - count) });
      const seen = messages.filter(({ death }) => poller.nowMs - death.agoMs <= untilMs + LATENCY_MS).length;
      if (seen === 0) break;
      const moved = await queues.redrive(queue, { max: seen });
      count += moved;
      if (moved < seen) return { count, isFull: true };
    }
    return { count, isFull: false };
  }
}

function noDeadLetter(queue: string, id: string): ConsoleAnswer {
  return refused(`${quote(queue)} has no dead letter ${quote(id)}, or a consumer holds it.`);
}
