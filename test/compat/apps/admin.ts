/** An application without handlers or listeners, so its changes to stored jobs wait for others. It needs 0.3 or later. */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { JobService } from 'nestjs-interlock';
import { connect, lockModule, serve } from './runtime.js';

@Module({ imports: [lockModule] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['fatal'], abortOnError: false });
const jobs = app.get(JobService);

const commands = {
  schedule: jobs.schedule.bind(jobs),
  pause: jobs.pause.bind(jobs),
  cancel: jobs.cancel.bind(jobs),
  /**
   * Makes a change of each type in one transaction. It commits after the application has shut down, so that the changes
   * stay in the outbox.
   */
  leaveInOutbox: async (data: unknown) => {
    const transaction = await connect();
    const options = { transaction, by: 'operator' };
    await transaction.query('BEGIN', []);
    await jobs.schedule('scheduled', { handler: 'digest', at: new Date(), data, transaction });
    await jobs.remove('removed', options);
    await jobs.reschedule('rescheduled', { cron: '0 9 29 2 *', timeZone: 'UTC' }, options);
    await jobs.pause('paused', options);
    await jobs.resume('resumed', options);
    await jobs.trigger('triggered', options);
    await app.close();
    await transaction.query('COMMIT', []);
    await transaction.end();
  },
};
export type AdminCommands = typeof commands;

serve(commands);
