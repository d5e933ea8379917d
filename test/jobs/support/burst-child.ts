/**
 * One instance with handlers of stored jobs. It loads, prints `loaded`, starts at the first line of its input, and
 * closes at the end of its input. It appends `began`, `ended` or `reported` and the job's name to a shared file.
 */
import 'reflect-metadata';
import { once } from 'node:events';
import { openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { JobHandler, LockModule, OnJobFailed, type JobContext, type JobRecord } from '../../../lib/index.js';
import { backendOf } from './backend-of.js';

const [url = '', journal = ''] = process.argv.slice(2);
const file = openSync(journal, 'a');
/** Synchronous, so that a kill loses no line. */
const record = (what: string, name: string): void => void writeSync(file, `${what} ${name}\n`);

class Handlers {
  @JobHandler('work', { concurrency: 25 })
  async work({ name }: JobContext): Promise<void> {
    record('began', name);
    await sleep(100);
    record('ended', name);
  }

  @OnJobFailed()
  report({ job }: JobRecord): void {
    record('reported', job);
  }
}

@Module({
  imports: [LockModule.forRoot({ backend: await backendOf(url), prefix: 'interlock' })],
  providers: [Handlers],
})
class AppModule {}

const input = createInterface(process.stdin);
const closed = once(input, 'close');
process.stdout.write('loaded\n');
await once(input, 'line');
const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
process.stdout.write('started\n');
await closed;
await app.close();
process.exit();
