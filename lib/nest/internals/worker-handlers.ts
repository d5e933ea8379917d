/** Recognizes the handlers of worker libraries by their private metadata keys. None of them is a dependency. */
import { hasMethods, isObject } from '../../common/reflection.js';
import { directCallerOf } from './direct-callers.js';

/** The metadata that marks a handler in @nestjs/bull, @ssut/nestjs-sqs, the pg-boss modules and nestjs-graphile-worker. */
const METHOD_MARKS: ReadonlySet<unknown> = new Set([
  'bull:module_queue_process',
  Symbol.for('SQS_CONSUMER_METHOD'),
  'PG_BOSS_JOB_METADATA',
  Symbol.for('TASK_HANDLER_METADATA'),
]);

interface BullMqJob {
  readonly token?: string;
  moveToDelayed(atMs: number, token: string | undefined): Promise<void>;
}

export function hasWorkerMark(method: object): boolean {
  return Reflect.getOwnMetadataKeys(method).some((mark) => METHOD_MARKS.has(mark));
}

/** Whether a worker library calls the method with its jobs, and counts one as done if the method returns. */
export function isWorkerHandler(self: object, property: string | symbol): boolean {
  const method = Object(Reflect.get(self, property)) as object;
  return hasWorkerMark(method) || directCallerOf(self.constructor, String(property), method) === '@Processor';
}

/** If the argument of a handler is a BullMQ job, returns a function that puts it back without using up an attempt. */
export function postponementOf(argument: unknown): (() => Promise<never>) | undefined {
  // A job of Bull has `moveToDelayed` too, but its worker knows no `DelayedError`.
  if (!isObject(argument) || !hasMethods(argument, 'moveToDelayed', 'moveToWaitingChildren'))
    return undefined;
  const job = argument as BullMqJob;
  return async () => {
    await job.moveToDelayed(Date.now(), job.token);
    // The worker recognizes its `DelayedError` by name, and error trackers are told to ignore its message.
    throw Object.assign(new Error('bullmq:movedToDelayed'), { name: 'DelayedError' });
  };
}
