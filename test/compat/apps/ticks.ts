/** An application that runs a job every second, and has no other features. */
import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { currentLease, OncePerTick } from 'nestjs-interlock';
import { lockModule, serve } from './runtime.js';

const keys: string[] = [];

@Injectable()
class Reports {
  @Cron('* * * * * *')
  @OncePerTick()
  send(): void {
    keys.push(String(currentLease()?.key));
  }
}

@Module({ imports: [lockModule, ScheduleModule.forRoot()], providers: [Reports] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['fatal'], abortOnError: false });

const commands = { tickKeys: async () => keys, close: () => app.close() };
export type TickCommands = typeof commands;

serve(commands);
