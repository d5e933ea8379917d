/** The warning relies on private metadata keys, so it is checked against the real decorators. */
import { expect, it } from '@jest/globals';
import { OnQueueEvent, OnWorkerEvent, Processor, QueueEventsListener } from '@nestjs/bullmq';
import { UseGuards } from '@nestjs/common';
import { CommandHandler, EventsHandler, QueryHandler } from '@nestjs/cqrs';
import { Test } from '@nestjs/testing';
import { LeaderGuard, LockModule } from 'nestjs-interlock';
import { recordLog } from '../../support/apps/log-recorder.js';

const lines = recordLog();

class Pay {
  readonly order = '7';
}

it.each<[string, string, ClassDecorator, MethodDecorator[]]>([
  ['@Processor', 'process', Processor('mail'), []],
  ['@CommandHandler', 'execute', CommandHandler(Pay), []],
  ['@QueryHandler', 'execute', QueryHandler(Pay), []],
  ['@EventsHandler', 'handle', EventsHandler(Pay), []],
  ['@OnWorkerEvent', 'handle', () => undefined, [OnWorkerEvent('failed')]],
  ['@OnQueueEvent', 'handle', QueueEventsListener('mail'), [OnQueueEvent('failed')]],
])('startup warns of a guard that %s skips, for %s alone', async (caller, method, ofClass, ofMethod) => {
  @ofClass
  @UseGuards(LeaderGuard)
  class Handler {
    process(): void {}
    execute(): void {}
    handle(): void {}
  }
  const { prototype } = Handler;
  Reflect.decorate(ofMethod, prototype, method, Object.getOwnPropertyDescriptor(prototype, method));
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot({})],
    providers: [Handler],
  }).compile();
  await module.init();
  await module.close();
  expect(lines.warn).toEqual([
    expect.stringContaining(
      `Handler.${method} is not protected by its LeaderGuard, because ${caller} calls it`,
    ),
  ]);
});
