import { expect, test } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LeaderOnly, LockModule } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { RedisServer } from '../../support/servers/redis-server.js';
import { providerWith } from '../support/provider-with.js';

test('an application with two jobs of one name does not start on a server', async () => {
  await using server = await RedisServer.start();
  const module = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend: redis(server.url), prefix: 'interlock' }),
      ScheduleModule.forRoot(),
    ],
    providers: [1, 2].map(() => providerWith([Cron('0 3 * * *'), LeaderOnly()], () => undefined)),
  }).compile();
  const app = module.createNestApplication({ logger: false });
  await expect(app.init()).rejects.toThrow('are both the job "Job.run"');
  await app.close();
});
