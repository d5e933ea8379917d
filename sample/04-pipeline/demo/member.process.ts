/** Entry point of the coordinator and worker processes. They communicate with the parent over IPC. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { on, once } from 'node:events';
import type { Message } from '../../shared/replica-processes.js';
import { AlbumModule, type AlbumOptions } from '../album/album.module.js';
import { EventLog, type Entry } from '../album/event-log.js';
import { Coordinator } from '../album/coordinator.service.js';
import { Worker } from '../album/worker.service.js';

// Ctrl-C signals the whole process group. Let the parent run the shutdown.
process.on('SIGINT', () => undefined);

const parentDisconnected = once(process, 'disconnect');

function send(message: Message<true, Entry>): void {
  if (process.connected) process.send?.(message);
}

/** Sends each entry to the parent, which records it and echoes it as an acknowledgement. */
const eventLog: EventLog = {
  write: async ({ type, photo, deliveries }) => {
    const replies = on(process, 'message');
    send({ event: { type, photo, deliveries } });
    for await (const [written] of replies as AsyncIterable<[Entry]>)
      if (written.type === type && written.photo === photo) return;
  },
};

const [options] = (await once(process, 'message')) as [AlbumOptions];
const providers =
  options.name === 'coordinator' ? [Coordinator] : [Worker, { provide: EventLog, useValue: eventLog }];
const module = AlbumModule.of(options, providers);
const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'fatal'] });
send({ ready: true });

await parentDisconnected;
await app.close();
process.exit();
