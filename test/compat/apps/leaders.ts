/** An application whose leader runs a job every second. It needs 0.3 or later. */
import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobService, LeaderOnly, LeaderService } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { lockModule, serve } from './runtime.js';

const ticks: number[] = [];

@Injectable()
class Prices {
  @Cron('* * * * * *', { name: 'prices' })
  @LeaderOnly()
  poll(): void {
    const run = jobs.current;
    if (run) ticks.push(run.tick.getTime());
  }
}

@Module({ imports: [lockModule, ScheduleModule.forRoot()], providers: [Prices] })
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['fatal'], abortOnError: false });
const jobs = app.get(JobService);
const leaders = app.get(LeaderService);
await app.init();

const commands = {
  ticks: async () => ticks,
  list: () => jobs.list(),
  runs: () => jobs.runs('Prices.poll'),
  /** Shuts down while a leader-only call outlasts a tick. */
  close: async () => {
    void leaders.wrap(() => sleep(1_500))();
    await app.close();
  },
};
export type LeaderCommands = typeof commands;

serve(commands);
