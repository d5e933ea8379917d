import { LockError, LockUnavailableError } from '../common/errors/errors.js';

/** The push would exceed the queue's `maxLength`. No message was added. */
export class QueueFullError extends LockError {
  static override readonly kind = 'QueueFullError';
  static override readonly defaultCode: string = 'QUEUE_FULL';
  readonly queue: string;

  constructor(queue: string, maxLength: number) {
    super(
      `The queue ${queue} is full: its maxLength is ${maxLength}, including messages in flight. Retry later, or increase maxLength.`,
    );
    this.queue = queue;
  }
}

/** Returns a handler that rethrows the failure of a bulk operation with the number of messages that it has finished. */
export function failAfter(count: number): (error: unknown) => never {
  return (error) => {
    if (count === 0 || !(error instanceof LockUnavailableError)) throw error;
    const message = `${error.message.replace(/\.?$/, '.')} It had already finished ${count} of the messages.`;
    throw new LockUnavailableError(message, { cause: error.cause });
  };
}
