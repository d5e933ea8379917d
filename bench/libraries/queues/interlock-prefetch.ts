import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { Consumes, QueueModule, type Message } from 'nestjs-interlock/queues';
import { openInterlock } from './interlock.js';
import type { OpenQueues } from './queue-client.js';

/** Received in halves, and so in batches of the size that graphile-worker fetches. */
const PREFETCH = 1_000;

/** Consumes with `@Consumes` in a Nest application. A message is done when the server has confirmed its acknowledgement. */
export const openPrefetching: OpenQueues = async (url) => ({
  ...(await openInterlock(url)),
  async work(queue, concurrency, observer) {
    @Injectable()
    class Worker {
      @Consumes(queue, { concurrency, prefetch: PREFETCH })
      handle(message: Message): void {
        observer.begun();
        void message.ack().then(() => observer.done());
      }
    }
    @Module({
      imports: [
        LockModule.forRoot({ backend: postgres(url, { schema: 'public' }), prefix: 'interlock' }),
        QueueModule.forRoot(),
      ],
      providers: [Worker],
    })
    class Consumer {}

    const app = await NestFactory.createApplicationContext(Consumer, { logger: false });
    return () => app.close();
  },
});
