import { expect, test } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LeaderOnly, LockModule } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { recordLog } from '../../support/apps/log-recorder.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { providerWith } from '../support/provider-with.js';

const log = recordLog();

test('an application with two jobs of one name starts on a server, and logs the clash', async () => {
  await using server = await RedisServer.start();
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend: redis(server.url), prefix: 'interlock' }),
      ScheduleModule.forRoot(),
    ],
    providers: [1, 2].map(() => providerWith([Cron('0 3 * * *'), LeaderOnly()], () => undefined)),
  }).compile();
  await (await module.init()).close();
  expect(log.error).toEqual([expect.stringContaining('are both the job "Job.run"')]);
});
