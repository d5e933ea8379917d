import type { Library } from './contestant.js';

/** Opens a queue client with its own connections. */
export type OpenQueues = (url: string) => Promise<QueueInstance>;

/** The operations that all queue libraries share. */
export interface QueueInstance {
  push(queue: string, data: object): Promise<unknown>;
  /** Pushes the messages in bulk. */
  fill(queue: string, messages: readonly object[]): Promise<unknown>;
  /** Starts consuming and returns the function that stops it. */
  work(queue: string, atOnce: number, observer: MessageObserver): Promise<() => Promise<unknown>>;
}

/** Observes each consumed message. */
export interface MessageObserver {
  /** The handler has started. */
  begun(): void;
  /** The message is acknowledged. */
  done(): void;
}

export type QueueLibrary = Library<OpenQueues>;

export const interlock: QueueLibrary = {
  name: 'interlock',
  server: 'redis',
  load: async () => (await import('./queues/interlock.js')).openInterlock,
};

export const queueContestants: readonly QueueLibrary[] = [
  interlock,
  {
    name: 'BullMQ',
    server: 'redis',
    load: async () => (await import('./queues/bullmq.js')).openBullmq,
  },
];
