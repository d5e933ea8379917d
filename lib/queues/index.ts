/**
 * Message queues on the lock server.
 *
 * @packageDocumentation
 */

export { QueueModule, type QueueModuleOptions } from './queue.module.js';
export { QueueService, type RedriveOptions } from './queue.service.js';
export type { PopOptions, TakeOptions } from './input/receive-options.js';
export { queueServiceToken } from './queue.tokens.js';
export { Consumes, type ConsumesOptions } from './consumes.decorator.js';
export type { DeadLetter, DeadLetterPage, ListDeadOptions } from './listing/dead-letter-list.js';
export { Message } from './receive/message.js';
export type { ListMessagesOptions, QueuedMessage, QueuedMessagePage } from './listing/message-list.js';
export { QueueFullError } from './queue-errors.js';
export type { PushAllOptions, Pushed, PushedMessage, PushOptions } from './input/push-options.js';
export type { QueueOptions, QueueSettings } from './input/queue-settings.js';
export type { Death, QueueCounts } from './queue-store.js';
export type { OrmTransaction, QueueTransaction } from './input/queue-transaction.js';
