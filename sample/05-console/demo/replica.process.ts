/** Entry point of a replica process. It communicates with its parent over IPC and exits with it. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { once } from 'node:events';
import type { Message } from '../../shared/replica-processes.js';
import { ShopModule, type ShopOptions } from '../shop/shop.module.js';

// Ctrl-C signals the whole process group. Let the parent run the shutdown, so locks are released first.
process.on('SIGINT', () => undefined);

const parentDisconnected = once(process, 'disconnect');

const [options] = (await once(process, 'message')) as [ShopOptions];
const app = await NestFactory.create(ShopModule.of(options), { logger: ['fatal'] });
await app.listen(0, '127.0.0.1');
const message: Message<string> = { ready: `${await app.getUrl()}/interlock/` };
process.send?.(message);

await parentDisconnected;
await app.close();
process.exit();
