import { execFileSync } from 'node:child_process';
import { describe, expect, it } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobHandler, JobService, LockModule, LockService, type LockBackend } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { migrationOf } from '../../lib/cli/lock-url.js';
import { findProgram } from '../../scripts/servers/programs.mjs';
import { MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { until } from '../support/until.js';

class Reminders {
  hasRun = false;

  @JobHandler('remind')
  async remind(): Promise<void> {
    this.hasRun = true;
  }
}

async function expectEveryFeatureToWork(backend: LockBackend): Promise<void> {
  const features = [
    ScheduleModule.forRoot(),
    QueueModule.forRoot(),
    SignalModule.forRoot(),
    LatchModule.forRoot(),
  ];
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, callTimeout: '10s' }), ...features],
    providers: [Reminders],
  }).compile();
  try {
    await app.init();
    expect(await app.get(LockService).using('key', () => 'locked')).toBe('locked');

    await app.get(QueueService).push('mails', 'hello');
    expect(await app.get(QueueService).pop('mails')).toMatchObject({ data: 'hello' });

    await app.get(SignalService).broadcast('ready', 1, { remember: '1m' });
    expect(await app.get(SignalService).wait('ready')).toMatchObject({ data: 1 });

    await app.get(LatchService).open('import', { count: 1 });
    expect(await app.get(LatchService).countDown('import')).toBe(0);
    expect(await app.get(BarrierService).wait('phase', { parties: 1 })).toEqual({ round: 1 });
    expect(await app.get(CounterService).add('sold')).toBe(1n);

    let hasRun = false;
    await app.get(JobService).register('report', { cron: '0 0 1 1 *' }, async () => void (hasRun = true));
    await app.get(JobService).trigger('report');
    await until(() => hasRun, 'the triggered job runs');

    await app.get(JobService).schedule('remind:42', { handler: 'remind', at: new Date() });
    await until(() => app.get(Reminders).hasRun, 'the stored job runs');
  } finally {
    await app.close();
  }
}

describe('with create: false and only the printed SQL', () => {
  it('every feature works on PostgreSQL with the documented grants, and API roles have no access', async () => {
    await using server = await PostgresServer.start();
    const where = { schema: 'locks' };
    await server.query(`CREATE ROLE anon; CREATE ROLE worker LOGIN PASSWORD 'secret'; CREATE SCHEMA locks;
      ALTER DEFAULT PRIVILEGES IN SCHEMA locks GRANT ALL ON TABLES TO anon`);
    for (let run = 0; run < 2; run++) await server.query(await migrationOf('postgres', where));
    expect(await migrationOf('postgres', where, server.url)).toBe('');
    expect(await server.query(`SELECT relname FROM pg_class WHERE relacl::text LIKE '%anon=%'`)).toEqual([]);

    await server.query(`GRANT USAGE ON SCHEMA locks TO worker;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA locks TO worker`);
    const url = Object.assign(new URL(server.url), { username: 'worker', password: 'secret' });
    await expectEveryFeatureToWork(postgres(url.href, { ...where, create: false }));
  });

  it.each(MYSQL_FLAVORS)('every feature works on $name', async ({ start }) => {
    const server = await start();
    try {
      const { hostname, port, username, password, pathname } = new URL(server.url);
      const script = await migrationOf('mysql', {});
      execFileSync(
        findProgram('mariadb') ?? 'mariadb',
        ['-h', hostname, '-P', port || '3306', '-u', username, pathname.slice(1)],
        {
          env: { ...process.env, MYSQL_PWD: decodeURIComponent(password) },
          input: script + script,
        },
      );
      expect(await migrationOf('mysql', {}, server.url)).toBe('');
      await expectEveryFeatureToWork(mysql(server.url, { create: false }));
    } finally {
      await server.stop();
    }
  });
});
