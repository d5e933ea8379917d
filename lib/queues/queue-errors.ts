import { LockError } from '../common/errors/errors.js';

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
