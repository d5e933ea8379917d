import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { until } from '../support/until.js';
import { AppProcess, CURRENT, type SharedServer } from './app-process.js';
import type { FeatureCommands } from './apps/features.js';

type App = AppProcess<FeatureCommands>;

/** Contains the characters that stored formats use as separators. */
const PAYLOAD = { text: 'a|b:c,"d"\\\n\u0000 é 🔒', nested: [1.5, null, { yes: true }] };
const KEY = 'customer:é|7';
const BEYOND_DOUBLE = 2n ** 53n + 1n;
const JOBS = ['Reports.failing', 'Reports.succeeding'];

async function writeQueues(app: App) {
  const low = await app.do('push', 'queued', 'low', { priority: 'low', dedupe: { id: 'once', ttl: '1h' } });
  const first = await app.do('push', 'queued', PAYLOAD, { key: KEY, ttl: '1h' });
  const second = await app.do('push', 'queued', 'second', { key: KEY });
  const high = await app.do('push', 'queued', 'high', { priority: 'high' });
  await app.do('push', 'delayed', 'later', { delay: '1h' });
  const delayed = await app.do('push', 'delayed', PAYLOAD, { delay: '2s' });
  for (const data of ['held', PAYLOAD]) await app.do('push', 'in-flight', data);
  await app.do('take', 'in-flight', { visibility: '1h' });
  const abandoned = await app.do('take', 'in-flight', { visibility: '2s' });
  for (const queue of ['rejected', 'redriven']) {
    await app.do('push', queue, PAYLOAD, { key: KEY });
    await app.do('reject', (await app.do('take', queue)).id, 'no such|customer');
  }
  await app.do('push', 'paused', PAYLOAD);
  await app.do('pauseQueue', 'paused');
  return { low, first, second, high, delayed, abandoned };
}

async function writeJobs(app: App) {
  await until(async () => (await app.do('listJobs')).length === JOBS.length, 'the jobs are registered');
  for (const job of JOBS) await app.do('trigger', job, { by: 'operator' });
  const runs = () => Promise.all(JOBS.map((job) => app.do('runs', job)));
  await until(async () => (await runs()).every(([run]) => run?.endedAt), 'the runs have ended');
  await app.do('pauseJob', 'Reports.failing', { by: 'on-call' });
  return runs();
}

async function writeAll(app: App) {
  await app.do('broadcast', 'retained', PAYLOAD, { remember: '1h' });
  await app.do('openLatch', 'import', { count: 3 });
  await app.do('countDown', 'import', { id: KEY });
  await app.do('add', 'total', BEYOND_DOUBLE, { fence: 7n });
  const ids = await app.do('reserveIds', 'invoice', 10_000);
  return { ids, runs: await writeJobs(app), ...(await writeQueues(app)) };
}

/** Checks an upgrade and a rollback: one version writes and crashes, the other starts and reads; then both run. */
export function describeStoredData(release: string, server: SharedServer): void {
  describe.each([
    [release, CURRENT],
    [CURRENT, release],
  ])(`on ${server.kind}, written by %s and read by %s:`, (from, to) => {
    const start = (version: string) => AppProcess.start('features', version, server, `d${from}_${to}`);
    let written: Awaited<ReturnType<typeof writeAll>>;
    let reader: App;

    beforeAll(async () => {
      await using writer = await start(from);
      written = await writeAll(writer);
      await writer.kill();
      reader = await start(to);
    });
    afterAll(() => reader.kill());

    it('queued messages keep their id, payload, priority and order per key', async () => {
      const { low, first, second, high } = written;
      expect(await reader.do('inspectQueue', 'queued')).toMatchObject({ waiting: 4, inFlight: 0, dead: 0 });
      expect(await reader.do('take', 'queued')).toMatchObject({ id: high.id, data: 'high', deliveries: 1 });
      expect(await reader.do('take', 'queued')).toMatchObject({ id: first.id, data: PAYLOAD, key: KEY });
      expect(await reader.do('take', 'queued')).toMatchObject({ id: low.id, data: 'low' });
      expect(await reader.do('ack', first.id)).toBe(true);
      expect(await reader.do('take', 'queued')).toMatchObject({ id: second.id, data: 'second', key: KEY });
    });

    it('a deduplication id still applies', async () => {
      const pushed = await reader.do('push', 'queued', 'again', { dedupe: { id: 'once' } });
      expect(pushed).toEqual({ id: written.low.id, duplicate: true });
    });

    it('a delayed message is delivered only when due', async () => {
      expect(await reader.do('take', 'delayed')).toMatchObject({ id: written.delayed.id, data: PAYLOAD });
      expect(await reader.do('inspectQueue', 'delayed')).toMatchObject({ waiting: 0, delayed: 1 });
    });

    it('an in-flight message is redelivered only after its visibility timeout', async () => {
      const message = await reader.do('take', 'in-flight');
      expect(message).toMatchObject({ id: written.abandoned.id, data: PAYLOAD, deliveries: 2 });
      expect(message.fence).toBeGreaterThan(written.abandoned.fence);
      expect(await reader.do('inspectQueue', 'in-flight')).toMatchObject({ waiting: 0, inFlight: 2 });
    });

    it('a dead letter keeps its reason and can be redriven', async () => {
      const death = { reason: 'no such|customer', deliveries: 1 };
      expect(await reader.do('take', 'rejected:dead')).toMatchObject({ data: PAYLOAD, death });
      expect(await reader.do('redrive', 'redriven')).toBe(1);
      expect(await reader.do('take', 'redriven')).toMatchObject({ data: PAYLOAD, key: KEY, deliveries: 1 });
    });

    it('a paused queue delivers nothing until it is resumed', async () => {
      await expect(reader.do('take', 'paused', { wait: 0 })).rejects.toThrow('No message');
      await reader.do('resumeQueue', 'paused');
      expect(await reader.do('take', 'paused')).toMatchObject({ data: PAYLOAD });
    });

    it('a retained signal is received', async () => {
      expect(await reader.do('waitForSignal', 'retained')).toEqual({ name: 'retained', data: PAYLOAD });
    });

    it('a latch keeps its count and the ids of finished parts', async () => {
      expect(await reader.do('inspectLatch', 'import')).toEqual({ count: 3, left: 2 });
      expect(await reader.do('countDown', 'import', { id: KEY })).toBe(2);
      expect(await reader.do('countDown', 'import', { id: 'other' })).toBe(1);
    });

    it('a counter keeps its value and fencing token, and ids keep increasing', async () => {
      await expect(reader.do('add', 'total', 1, { fence: 6n })).rejects.toThrow('StaleFenceError');
      expect(String(await reader.do('getCounter', 'total'))).toBe(String(BEYOND_DOUBLE));
      expect((await reader.do('reserveIds', 'invoice', 1)).first).toBeGreaterThan(written.ids.last);
    });

    it('job records keep every field', async () => {
      const runs = await Promise.all(JOBS.map((job) => reader.do('runs', job)));
      expect(runs).toMatchObject([
        [{ outcome: 'failed', error: expect.stringContaining('out of paper'), by: 'operator' }],
        [{ outcome: 'done', cause: 'manual', attempt: 1 }],
      ]);
      // the current version may report more fields than the release
      const [newer, older] = to === CURRENT ? [runs, written.runs] : [written.runs, runs];
      expect(newer.flat()).toMatchObject(older.flat().map((run) => ({ ...run })));
    });

    it('a paused job stays paused until it is resumed', async () => {
      expect(await reader.do('listJobs')).toMatchObject([
        { job: 'Reports.failing', paused: true, pausedBy: 'on-call' },
        { job: 'Reports.succeeding', paused: false, timeZone: 'Europe/Berlin' },
      ]);
      await reader.do('resumeJob', 'Reports.failing');
      expect(await reader.do('listJobs')).toMatchObject([{ paused: false }, { paused: false }]);
    });

    it('messages, signals, latches and barriers reach a waiter while both versions run', async () => {
      await using writer = await start(from);
      await writer.do('openLatch', 'live', { count: 1 });
      const [received] = await Promise.all([
        Promise.all([
          reader.do('take', 'live'),
          reader.do('waitForSignal', 'all'),
          reader.do('waitForSignal', 'one'),
          reader.do('waitAtBarrier', 'live'),
        ]),
        reader.do('waitForLatch', 'live'),
        until(async () => (await writer.do('broadcast', 'all', PAYLOAD)) > 0, 'the broadcast is received'),
        until(() => writer.do('unicast', 'one', PAYLOAD), 'the unicast is received'),
        writer
          .do('waitAtBarrier', 'live')
          .then(() => Promise.all([writer.do('push', 'live', PAYLOAD), writer.do('countDown', 'live')])),
      ]);
      expect(received).toMatchObject([{ data: PAYLOAD }, { data: PAYLOAD }, { data: PAYLOAD }, { round: 1 }]);
    });
  });
}
