import type { INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { Server } from 'node:http';
import { ShopModule, type ShopOptions } from '../shop/shop.module.js';

const KEEP_ALIVE_MS = 60_000;

/** Starts one replica: an ordinary Nest application on a free port. */
export async function startReplica(options: ShopOptions): Promise<INestApplication> {
  const app = await NestFactory.create(ShopModule.register(options), { logger: ['error', 'fatal'] });
  const server = (await app.listen(0, '127.0.0.1')) as Server;
  // Buyers reuse connections. With a short timeout, a delayed buyer could write to one that is closing.
  server.keepAliveTimeout = KEEP_ALIVE_MS;
  return app;
}
