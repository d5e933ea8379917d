import 'reflect-metadata';
import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { LockInventory, LockModule } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { report } from './test-channel.js';

/** One replica on the Redis that the first argument names. It closes at a SIGTERM. */
export async function start(...jobs: Type[]): Promise<void> {
  class AppModule {}
  Module({
    imports: [
      ScheduleModule.forRoot(),
      LockModule.forRoot({ backend: redis(process.argv[2] ?? ''), prefix: process.argv[3] ?? '' }),
    ],
    providers: jobs,
  })(AppModule);
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
  app.enableShutdownHooks();
  const warnings = app.get(LockInventory).methods.flatMap((method) => method.warnings);
  report({ what: 'ready', classes: jobs.map(({ name }) => name), warnings });
}
