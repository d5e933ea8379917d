import type { Failure } from '../core/backend-calls/outcome.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import { LockUnavailableError, quote } from '../common/errors/errors.js';
import type { ResolvedQueue } from './input/queue-settings.js';
import type { RejectResponse } from './queue-store.js';

/** Reports what no caller of a queue would see, through the log, events and health. */
export class QueueReporter {
  private problem: string | undefined;

  constructor(
    private readonly lockContext: RuntimeContext,
    private readonly queue: ResolvedQueue,
  ) {}

  reportDeadLetters({ deadLettered, stuck }: RejectResponse): void {
    const { name, maxDead } = this.queue;
    for (const letter of deadLettered)
      this.lockContext.events.alert({ type: 'message-dead', queue: name, ...letter });
    if (stuck === 0) return;
    this.lockContext.log.warn(
      `${stuck} messages of the queue ${name} cannot be dead-lettered because its dead-letter queue is full (maxDead is ${maxDead}). They stay in the queue and are not delivered. Redrive or purge the dead letters.`,
    );
  }

  /** Receiving failed and is being retried. Logs each cause once. */
  receiveFailed({ error, certainty }: Failure): void {
    const { lockContext, queue } = this;
    const problem = `Consumers cannot receive from the queue ${queue.name} and keep retrying: ${error.message}`;
    if (problem === this.problem) return;
    // an outage is logged once for all features, but a first refusal must not be mistaken for part of one
    const isRefusal = certainty === 'denied' && this.problem === undefined;
    lockContext.log.warn(problem, isRefusal ? undefined : new LockUnavailableError(problem));
    lockContext.server.problems.report(`queue ${queue.name}`, problem);
    this.problem = problem;
  }

  /** Receiving succeeded, or no consumer waits any more. */
  clear(): void {
    if (this.problem === undefined) return;
    this.problem = undefined;
    this.lockContext.server.problems.clear(`queue ${this.queue.name}`);
  }
}

/** Describes the result of an operator's rejection. */
export function rejectionText(outcome: 'moved' | 'full', queue: string, id: string): string {
  return outcome === 'moved'
    ? `Moved ${quote(id)} to the dead letters of ${quote(queue)}.`
    : `The dead-letter queue of ${quote(queue)} is full. ${quote(id)} will not be delivered again, but blocks its key until you retry or delete a dead letter.`;
}
