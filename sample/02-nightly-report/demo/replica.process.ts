/** Entry point of a replica process. It communicates with its parent over IPC and exits with it. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { LeaderService, type LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { redis } from 'nestjs-interlock/redis';
import { zookeeper } from 'nestjs-interlock/zookeeper';
import { once } from 'node:events';
import { ReportModule } from '../report/report.module.js';
import type { Message } from '../../shared/replica-processes.js';
import type { ReplicaEvent } from '../report/event-log.js';
import type { ReplicaConfig } from './process-cluster.js';

// Ctrl-C signals the whole process group. Let the parent run the shutdown, so locks are released first.
process.on('SIGINT', () => undefined);

const parentDisconnected = once(process, 'disconnect');

function send(message: Message<true, ReplicaEvent>): void {
  if (process.connected) process.send?.(message);
}

function backendOf(url: string): LockBackend {
  if (url.startsWith('mongodb:')) return mongodb(url);
  return url.startsWith('zookeeper:') ? zookeeper(url) : redis(url);
}

const [{ name, prefix, url }] = (await once(process, 'message')) as [ReplicaConfig];
const module = ReportModule.register({
  name,
  prefix,
  backend: backendOf(url),
  eventLog: { write: (event) => send({ event }) },
});
const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'fatal'] });
process.on('message', () => void app.get(LeaderService).resign());
send({ ready: true });

await parentDisconnected;
await app.close();
process.exit();
