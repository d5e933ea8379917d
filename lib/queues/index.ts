/**
 * Message queues on the lock server.
 *
 * @packageDocumentation
 */

export { QueueModule, type QueueModuleOptions } from './queue.module.js';
export { QueueService, type RedriveOptions } from './queue.service.js';
export type { PopOptions, TakeOptions } from './receive-options.js';
export { queueServiceToken } from './queue.tokens.js';
export { Consumes, type ConsumesOptions } from './consumes.decorator.js';
export type { DeadLetter, DeadLetterPage, ListDeadOptions } from './dead-letter-list.js';
export { Message } from './message.js';
export type { ListMessagesOptions, QueuedMessage, QueuedMessagePage } from './message-list.js';
export { QueueFullError } from './queue-errors.js';
export type { PushAllOptions, Pushed, PushedMessage, PushOptions } from './push-options.js';
export type { QueueOptions, QueueSettings } from './queue-settings.js';
export type { Death, QueueCounts } from './queue-store.js';
export type { OrmTransaction, QueueTransaction } from './queue-transaction.js';
