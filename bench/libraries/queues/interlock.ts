import { LockService } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import type { OpenQueues } from './queue-client.js';

/** Uses `QueueService` without a Nest application. */
export async function openService(url: string): Promise<QueueService> {
  const queues = new QueueService(
    new LockService(url.startsWith('postgres') ? postgres(url, { schema: 'public' }) : redis(url), {
      prefix: 'interlock',
    }),
  );
  await queues.onModuleInit();
  return queues;
}

export const openInterlock: OpenQueues = async (url) => {
  const queues = await openService(url);
  return {
    push: (queue, data) => queues.push(queue, data),
    fill: (queue, messages) =>
      queues.pushAll(
        queue,
        messages.map((data) => ({ data })),
      ),
    work(queue, atOnce, clerk) {
      const end = new AbortController();
      const { signal } = end;
      const take = () => queues.take(queue, { wait: Infinity, signal });
      // as with `@Consumes`, the ack and the next receive share a request
      const serve = async (): Promise<void> => {
        for (let next = take(); ;) {
          const message = await next;
          clerk.begun();
          const ended = message?.ack();
          next = take();
          // the consumer may stop before this is awaited
          next.catch(() => undefined);
          await ended;
          clerk.done();
        }
      };
      const all = Promise.all(Array.from({ length: atOnce }, serve)).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
      return Promise.resolve(() => {
        end.abort();
        return all;
      });
    },
  };
};
