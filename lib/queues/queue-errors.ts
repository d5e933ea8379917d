import { LockError } from '../seam/errors.js';

/** There was no room for what was to be pushed; nothing of it was added. */
export class QueueFullError extends LockError {
  static override readonly kind = 'QueueFullError';
  static override readonly defaultCode: string = 'QUEUE_FULL';
  readonly queue: string;

  constructor(queue: string, maxLength: number) {
    super(
      `The queue ${queue} is full: it has room for ${maxLength} messages (maxLength), those in flight included. Push later, take faster, or raise maxLength.`,
    );
    this.queue = queue;
  }
}
