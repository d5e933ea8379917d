import { expect, it } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobService, LockModule } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { HEARTBEAT_MS } from '../../../lib/jobs/records/membership.js';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { until } from '../../support/until.js';

interface Range {
  readonly header: { readonly revision: number };
  readonly kvs?: readonly { readonly key: string; readonly version: number }[];
}

/** The revision counts all writes to the server, and a version those to one key. */
async function countWrites(server: EtcdServer): Promise<{ heartbeats: number; others: number }> {
  const { header, kvs = [] } = JSON.parse(await server.ctl('get', '', '--prefix', '-w', 'json')) as Range;
  const heartbeats = kvs.find(({ key }) => atob(key).endsWith('.beat'))?.version ?? 0;
  return { heartbeats, others: header.revision - heartbeats };
}

it('an idle application with a job, a latch and a counter writes only its heartbeat', async () => {
  await using server = await EtcdServer.start();
  const app = await Test.createTestingModule({
    imports: [
      LockModule.forRoot({ backend: etcd(server.url), prefix: 'interlock', callTimeout: '10s' }),
      LatchModule.forRoot(),
      ScheduleModule.forRoot(),
    ],
  }).compile();
  await using _ = { [Symbol.asyncDispose]: () => app.close() };
  await app.init();
  await app.get(JobService).register('report', { cron: '0 0 29 2 *' }, () => undefined);
  await app.get(LatchService).open('import', { count: 1 });
  await app.get(CounterService).add('visits', 1);
  // startup has ended by the first plain heartbeat
  await until(async () => (await countWrites(server)).heartbeats > 0, 'a heartbeat is written', 60_000, 500);
  const startedMs = performance.now();
  const before = await countWrites(server);

  const hasBeaten = async () => (await countWrites(server)).heartbeats > before.heartbeats;
  await until(hasBeaten, 'the next heartbeat is written', 60_000, 500);

  const after = await countWrites(server);
  expect(after.others).toBe(before.others);
  expect(after.heartbeats - before.heartbeats).toBeLessThan(
    (performance.now() - startedMs) / HEARTBEAT_MS + 2,
  );
}, 90_000);
