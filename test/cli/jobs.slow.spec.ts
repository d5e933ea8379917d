import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { userInfo } from 'node:os';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { redis } from 'nestjs-interlock/redis';
import { inTime } from './in-time.js';
import { variants } from '../support/variants.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { JobLogClient } from '../../lib/jobs/records/job-log-client.js';
import { timerLabel } from '../../lib/jobs/records/membership.js';
import { runId } from '../../lib/jobs/records/state/run-id.js';
import { LockService } from '../../lib/locks/lock.service.js';
import { runtimeOf } from '../../lib/locks/runtime-of.js';
import { DOCUMENT_SERVERS, type JobServer, type RunningServer } from '../jobs/support/document-servers.js';
import { RedisServer } from '../support/servers/redis-server.js';

const JOB = 'Reports.nightly';
const TICK_MS = Date.parse('2099-06-01T03:00:00Z');

const SERVERS: readonly JobServer[] = [
  { name: 'Redis', Server: RedisServer, backend: redis },
  ...variants(DOCUMENT_SERVERS),
];

describe.each(SERVERS)('the command line on $name', ({ Server, backend }) => {
  let server: RunningServer;
  let locks: LockService;
  let logs: JobLogClient;

  /** Simulates the records of an instance. */
  beforeAll(async () => {
    server = await Server.start();
    locks = new LockService(backend(server.url), { prefix: 'interlock', callTimeout: '10s' });
    logs = new JobLogClient(runtimeOf(locks).context.server);
    const replica = 'web-1~0123456789';
    const order = { id: `${JOB}@2099-06-01T03:00:00Z`, tickMs: TICK_MS, cause: 'cron', attempt: 1 } as const;
    await logs.addReplicaEntry({ type: 'alive', replica, jobs: [JOB, timerLabel('nightly') + JOB] }, []);
    await logs.add(JOB, {
      type: 'plan',
      plan: { job: JOB, pattern: '0 3 * * *', timeZone: 'Europe/Berlin' },
      nextMs: TICK_MS,
    });
    await logs.add(JOB, { type: 'begin', order, replica, nextMs: TICK_MS + 86_400_000 });
    await logs.add(JOB, { type: 'end', id: order.id, replica, outcome: 'failed', error: 'no paper' });
  });
  beforeEach(() => logs.addReplicaEntry({ type: 'alive', replica: 'web-1~0123456789' }, []));
  afterAll(async () => {
    await locks.stop();
    await server.stop();
  });

  async function run(...args: string[]): Promise<{ code: number; output: string; notes: string }> {
    const [output, notes] = [new PassThrough(), new PassThrough()];
    const environment = { INTERLOCK_URL: server.url, INTERLOCK_PREFIX: 'interlock' };
    const texts = Promise.all([text(output), text(notes)]);
    const code = await runCommandLine(args, { input: Readable.from([]), output, notes, environment });
    output.end();
    notes.end();
    const [said, noted] = await texts;
    return inTime({ code, output: said, notes: noted });
  }

  it('lists jobs and runs as a table and as JSON', async () => {
    const jobs = await run('jobs');
    expect([jobs.code, jobs.notes]).toEqual([0, '']);
    expect(jobs.output.split('\n')[1]?.split(/ {2,}/)).toEqual([
      JOB,
      '0 3 * * *',
      'Europe/Berlin',
      '2099-06-02T03:00:00Z',
      '1',
      expect.stringMatching(/^\d{4}-.*Z$/),
      'failed',
    ]);
    const runs = await run('runs', JOB);
    expect(runs.output).toMatch(
      /^RUN .*\nReports\.nightly@2099-06-01T03:00:00Z +cron .* failed +web-1~\w+ +no paper\n$/,
    );
    expect(JSON.parse((await run('runs', JOB, '--json')).output)).toMatchObject([
      { job: JOB, tick: '2099-06-01T03:00:00.000Z', outcome: 'failed', error: 'no paper' },
    ]);
  });

  it('shows no next tick while a job is paused', async () => {
    expect((await run('jobs')).output).toMatch(/Europe\/Berlin +2099-/);
    await run('pause', JOB);
    const paused = await run('jobs');
    await run('resume', JOB);
    expect(paused.output).toMatch(/Europe\/Berlin +paused by/);
  });

  it('pauses, resumes and triggers a job, and cancels the run', async () => {
    expect((await run('pause', JOB)).output).toBe(`Paused ${JOB}; no new runs will start.\n`);
    expect((await run('jobs')).output).toMatch(
      new RegExp(` paused by ${userInfo().username} at a terminal since \\d{4}-\\S+Z `),
    );
    const [, id = ''] = /seconds: (\S+)\n$/.exec((await run('trigger', JOB)).output) ?? [];
    expect((await logs.read(JOB)).order(id)).toMatchObject({ cause: 'manual' });
    expect(await run('cancel', id)).toMatchObject({ code: 0 });
    expect(await run('cancel', id)).toMatchObject({ code: 1, output: 'That run has already ended.\n' });
    expect((await run('resume', JOB)).output).toBe(`Resumed ${JOB}; it runs again from its next tick.\n`);
  });

  it('selects a job by the name of its @Cron', async () => {
    await run('pause', 'nightly');
    expect((await run('jobs')).output).toContain(' paused by ');
    await run('resume', 'nightly');
    expect((await run('jobs')).output).not.toContain(' paused by ');
    expect((await run('runs', 'nightly')).output).toContain(`${JOB}@2099`);
    const [, id = ''] = /seconds: (\S+)\n$/.exec((await run('trigger', 'nightly')).output) ?? [];
    expect(id).toContain(`${JOB}@`);
    await run('cancel', id);
  });

  it('shows and reruns a failed run', async () => {
    const id = `${JOB}@2099-06-01T03:00:00Z`;
    await logs.addOutput(JOB, { type: 'output', id, lines: [[0, TICK_MS, 'page 1']], stack: 'at print' });
    expect((await run('show', id)).output).toMatch(/failed.*\n2099\S+ {2}page 1\nat print\n$/);
    expect(await run('show', `${id}#9`)).toMatchObject({ code: 1 });
    expect(JSON.parse((await run('rerun', id, '--json')).output)).toEqual({ run: `${id}#2` });
    expect((await run('jobs')).output).toContain('1 pending (manual at ');
  });

  it('validates, stores and resets a schedule', async () => {
    await logs.add('sync', {
      type: 'plan',
      plan: { job: 'sync', pattern: '0 3 * * *', isOncePerTick: true },
    });
    const override = () => logs.read('sync').then(() => logs.control('sync').override);
    expect(await run('reschedule', 'sync')).toMatchObject({ code: 2 });
    expect((await run('reschedule', 'sync', '--cron', 'daily')).notes).toContain('is invalid');
    expect(await run('reschedule', 'sync', '--cron', '0 4 * * *', '--time-zone', 'UTC')).toMatchObject({
      code: 0,
    });
    expect(await override()).toMatchObject({ pattern: '0 4 * * *', timeZone: 'UTC' });
    await run('reschedule', 'sync', '--reset');
    expect(await override()).toBeUndefined();
  });

  it('warns of a pattern of another scheduler, and gives its equivalent', async () => {
    await logs.add('ported', {
      type: 'plan',
      plan: { job: 'ported', pattern: '0 3 * * *', isOncePerTick: true },
    });
    expect(await run('reschedule', 'ported', '--cron', '0 30 7 ? * 2')).toMatchObject({
      code: 0,
      notes: expect.stringMatching(/may run at the wrong times.*write "0 30 7 \? \* MON"/),
    });
    expect(await run('reschedule', 'ported', '--cron', '0 30 7 ? * MON')).toMatchObject({
      code: 0,
      notes: '',
    });
  });

  it('refuses to trigger a job without replicas, and removes it after confirmation', async () => {
    await logs.add('retired', { type: 'plan', plan: { job: 'retired', pattern: '0 3 * * *' } });
    expect(await run('trigger', 'retired')).toMatchObject({ code: 1 });
    expect((await logs.read('retired')).data.orders).toEqual([]);
    expect(await run('remove', 'retired')).toMatchObject({ code: 1 });
    expect(await run('remove', 'retired', '--yes')).toMatchObject({ code: 0 });
    expect((await run('jobs')).output).not.toContain('retired');
  });

  it('marks a next tick that later runs have passed, and keeps the last run when it is reported as missed', async () => {
    const [job, replica, laterMs] = ['Reports.hourly', 'web-1~0123456789', TICK_MS + 3_600_000];
    const orderAt = (tickMs: number) =>
      ({ id: runId(job, tickMs), tickMs, cause: 'cron', attempt: 1 }) as const;
    const row = async () => (await run('jobs')).output.split('\n').find((line) => line.startsWith(job));
    await logs.add(job, {
      type: 'plan',
      plan: { job, pattern: '0 * * * *', isOncePerTick: true },
      nextMs: TICK_MS,
    });
    await logs.add(job, { type: 'begin', order: orderAt(laterMs), replica, nextMs: laterMs + 3_600_000 });
    await logs.add(job, { type: 'end', id: runId(job, laterMs), replica, outcome: 'done' });
    expect(await row()).toContain('2099-06-01T03:00:00Z (overdue)');

    const times = { beganMs: Date.now(), endedMs: Date.now() };
    await logs.add(job, { type: 'late', order: orderAt(TICK_MS), replica: '', outcome: 'missed', ...times });
    expect((await run('runs', job)).output).toMatch(/03:00:00Z +cron +missed/);
    expect(await row()).toMatch(/done$/);
    expect((await run('remove', job, '--yes')).code).toBe(0);
  });

  it('says that a job with a short interval keeps no history, and that a slower one has no runs yet', async () => {
    for (const ms of [4_999, 5_000])
      await logs.add(`poll${ms}`, { type: 'plan', plan: { job: `poll${ms}`, pattern: `every ${ms} ms` } });
    expect((await run('runs', 'poll4999')).output).toContain('keeps no history');
    expect((await run('runs', 'poll5000')).output).toContain('are recorded yet');
  });

  it('lists held locks before tick markers, and leaves none out', async () => {
    for (let nth = 10; nth < 22; nth++) await locks.acquire(`tick:Job:${nth}`);
    await using _ = await locks.acquire('zone:1');
    const lines = (await run('ls')).output.trimEnd().split('\n');
    expect(lines).toHaveLength(14);
    expect(lines[1]).toMatch(/^zone:1 /);
    expect(JSON.parse((await run('ls', '--json')).output)).toHaveLength(13);
  });

  it('rejects an unknown job and an invalid run id', async () => {
    expect(await run('trigger', 'Reports.daily')).toMatchObject({
      code: 1,
      notes:
        'No instance has registered the job "Reports.daily" under the prefix "interlock"; use a name from `jobs`. If the lock server has lost data, a running instance registers its jobs again, at the latest at their next tick.\n',
    });
    expect(await run('cancel', 'nightly')).toMatchObject({
      code: 2,
      notes: expect.stringMatching(/^"nightly" is not a run id; use an id from `runs`, such as /),
    });
  });
});
