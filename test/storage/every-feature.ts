import { expect } from '@jest/globals';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { JobHandler, JobService, LockModule, LockService, type LockBackend } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchModule, LatchService } from 'nestjs-interlock/latches';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { SignalModule, SignalService } from 'nestjs-interlock/signals';
import { until } from '../support/until.js';

class Reminders {
  hasRun = false;

  @JobHandler('remind')
  async remind(): Promise<void> {
    this.hasRun = true;
  }
}

/** Starts an application and uses each feature once. The prefix must be unused. */
export async function expectEveryFeatureToWork(backend: LockBackend, prefix = 'shop'): Promise<void> {
  const features = [
    ScheduleModule.forRoot(),
    QueueModule.forRoot(),
    SignalModule.forRoot(),
    LatchModule.forRoot(),
  ];
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend, prefix, callTimeout: '10s' }), ...features],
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
