import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace';
import { JobHandler, JobService, LockModule, LockService, type JobContext } from 'nestjs-interlock';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { LockTestingModule, runStoredJob } from 'nestjs-interlock/testing';
import { Gate } from '../support/gate.js';

class Reports {
  readonly runs: JobContext[] = [];
  readonly ran = new Gate();

  @JobHandler('report')
  async send(run: JobContext): Promise<string> {
    this.runs.push(run);
    this.ran.open();
    return 'sent';
  }
}

it('pass-through locks keep stored jobs for a test to list, run and remove', async () => {
  const app = await Test.createTestingModule({
    imports: [LockTestingModule.passThrough()],
    providers: [Reports],
  }).compile();
  await app.init();
  const jobs = app.get(JobService);
  const at = new Date('2020-01-01T00:00:00Z');
  await jobs.schedule('report:4', { handler: 'report', at, data: { customer: '4' } });
  await jobs.schedule('report:42', { handler: 'gone', every: '1h' });
  expect((await jobs.schedules({ handler: 'report' })).jobs).toMatchObject([
    { job: 'report:4', nextTick: at },
  ]);
  expect(await runStoredJob(app, 'report:4', { attempt: 2 })).toBe('sent');
  expect(app.get(Reports).runs).toMatchObject([
    { name: 'report:4', data: { customer: '4' }, tick: at, attempt: 2 },
  ]);
  await expect(runStoredJob(app, 'report:42')).rejects.toThrow('No provider has @JobHandler("gone")');
  await jobs.remove('report:4');
  await expect(runStoredJob(app, 'report:4')).rejects.toMatchObject({ code: 'JOB_NOT_FOUND' });
  await app.close();
});

it('a run of a stored job has a span that names it', async () => {
  const app = await Test.createTestingModule({
    imports: [LockModule.forRoot()],
    providers: [Reports],
  }).compile();
  const exporter = new InMemorySpanExporter();
  const tracerProvider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
  instrumentLocks(app.get(LockService), { tracerProvider });
  await app.init();
  await app.get(JobService).schedule('report:4', { handler: 'report', at: new Date() });
  await app.get(Reports).ran.opened;
  await app.close();
  expect(exporter.getFinishedSpans()).toMatchObject([
    { name: 'job report', attributes: { 'interlock.job': 'report:4', 'interlock.attempt': 1 } },
  ]);
});
