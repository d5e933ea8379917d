import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { JobHandler, JobService, LockModule } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { CONCURRENCY, type OpenScheduler } from './scheduler-client.js';

export const openInterlock: OpenScheduler = async (url, prefix, onRun) => {
  class Reports {
    @JobHandler('report', { concurrency: CONCURRENCY })
    run(): void {
      onRun?.();
    }
  }
  const backend = url.startsWith('postgres') ? postgres(url, { schema: 'public' }) : redis(url);
  const application = {
    module: class Shop {},
    imports: [LockModule.forRoot({ backend, prefix })],
    providers: onRun ? [Reports] : [],
  };
  const app = await NestFactory.createApplicationContext(application, { logger: false });
  const jobs = app.get(JobService);
  return {
    schedule: (name, cron, data) => jobs.schedule(name, { handler: 'report', cron, timeZone: 'UTC', data }),
  };
};
