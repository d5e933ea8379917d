import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { JobHandler, JobService, LockModule, type JobContext } from 'nestjs-interlock';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import type { Page } from 'playwright-core';
import { chunksOf } from '../../../lib/common/collections/chunks.js';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp, isAdmin, StaffGuard } from '../../support/apps/console-app.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';
import { barriers, go, useBrowser, visitUrl } from './visit.js';

useBrowser();

const UPDATE_BYTES = 20_000;
const LEAP_DAY = { handler: 'report', cron: '0 0 29 2 *', timeZone: 'UTC' };
const SIZES = [
  { schedules: 500, messages: 5_000 },
  { schedules: 10_000, messages: 100_000 },
];
/** Last by name, so that only its failure brings it to the front. */
const BROKEN = 'zebra';

@Injectable()
class Reports {
  readonly received: unknown[] = [];

  @JobHandler('report')
  send({ name, data }: JobContext): void {
    if (name === BROKEN) throw new Error('The template is missing');
    this.received.push(data);
  }
}

let server: RedisServer;
beforeAll(async () => {
  await run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]);
  server = await RedisServer.start();
});
afterAll(() => server.stop());

async function start(prefix: string) {
  const { app, url } = await consoleApp(
    'Express',
    { guards: [StaffGuard], write: isAdmin },
    {
      imports: [
        LockModule.forRoot({ backend: redis(server.url), prefix, callTimeout: '30s' }),
        QueueModule.forRoot(),
      ],
      providers: [Reports],
    },
  );
  return {
    jobs: app.get(JobService),
    queues: app.get(QueueService),
    reports: app.get(Reports),
    open: (at: string, staff = 'admin') =>
      visitUrl(`${url}/`, {
        at,
        extraHTTPHeaders: { 'x-staff': staff },
        fails: true,
        reducedMotion: 'reduce',
      }),
  };
}

/** Records the largest event, and the largest response of each route, that the page receives from now on. */
async function watchTraffic(page: Page): Promise<Map<string, number>> {
  const largest = new Map<string, number>();
  const record = (route: string, bytes: number) =>
    largest.set(route, Math.max(bytes, largest.get(route) ?? 0));
  const session = await page.context().newCDPSession(page);
  await session.send('Network.enable');
  const routes = new Map<string, string>();
  session.on('Network.responseReceived', ({ requestId, type, response }) => {
    if (type === 'Fetch') routes.set(requestId, new URL(response.url).pathname.replace('/interlock/', ''));
  });
  session.on('Network.loadingFinished', ({ requestId, encodedDataLength }) => {
    const route = routes.get(requestId);
    if (route !== undefined) record(route, encodedDataLength);
  });
  session.on('Network.eventSourceMessageReceived', ({ data }) => record('events', Buffer.byteLength(data)));
  return largest;
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
const field = (page: Page, name: string) => page.getByRole('textbox', { name });
const tab = (page: Page, name: string) => page.getByRole('navigation', { name: 'Views' }).getByText(name);

describe.each(SIZES)('with $schedules stored schedules and $messages messages', ({ schedules, messages }) => {
  it('an operator reaches an error in two clicks, finds a job and edits its schedule, with small updates', async () => {
    const { jobs, queues, open } = await start(`size-${schedules}`);
    const customers = Array.from({ length: schedules - 1 }, (_, customer) => customer);
    for (let sent = 0; sent < messages; sent += 1_000)
      await queues.pushAll(
        'mail',
        Array.from({ length: 1_000 }, (_, nth) => ({ data: `mail ${sent + nth}` })),
      );
    for (const batch of chunksOf(customers, 200))
      await Promise.all(
        batch.map((customer) => jobs.schedule(`report:${customer}`, { ...LEAP_DAY, data: { customer } })),
      );
    await jobs.schedule(BROKEN, LEAP_DAY);
    const id = await jobs.trigger(BROKEN);
    await until(async () => (await jobs.run(id))?.outcome === 'failed', 'the failure');

    const page = await open('');
    const traffic = await watchTraffic(page);
    await page.reload();
    await page.getByRole('heading', { name: '1 failed job' }).waitFor();
    await page.getByText(`${schedules.toLocaleString('en')} jobs`).waitFor();
    await page.getByText(`${messages.toLocaleString('en')} waiting`).waitFor();
    expect(await barriers(page)).toEqual([]);

    await link(page, BROKEN).click();
    await link(page, 'View the stack trace and log').click();
    await page.getByText(/The template is missing.*at Reports\.send/s).waitFor();

    await tab(page, 'Jobs').click();
    await page.getByText(`1–20 of ${schedules.toLocaleString('en')}`).waitFor();
    expect(await page.locator('.jobs a').first().innerText()).toBe(BROKEN);
    expect(await barriers(page)).toEqual([]);
    const wanted = `report:${schedules - 7}`;
    await page.getByRole('searchbox').fill(wanted);
    await page.getByText('1 found').waitFor();
    await link(page, wanted).click();
    await page.getByText(`{"customer":${schedules - 7}}`).waitFor();

    await button(page, `Edit schedule…: ${wanted}`).click();
    await field(page, 'Cron expression').fill('61 9 29 2 *');
    await page.getByText('is invalid').waitFor();
    expect(await button(page, 'Save schedule').isDisabled()).toBe(true);
    await field(page, 'Cron expression').fill('30 9 29 2 *');
    await page.getByLabel('Time zone').fill('Asia/Tokyo');
    const previewed = page
      .getByRole('dialog')
      .locator('.ticks li', { hasText: /29 Feb \d+, 09:30:00 GMT\+9/ });
    const firstTick = await previewed.first().locator('time').getAttribute('datetime');
    await button(page, 'Save schedule').click();
    await page.getByText(`Changed the schedule of "${wanted}"`).waitFor();
    await button(page, 'Close').click();
    await page.getByText('Original: At 00:00').waitFor();
    const [edited] = (await jobs.schedules({ prefix: wanted })).jobs;
    expect(edited).toMatchObject({
      pattern: '30 9 29 2 *',
      timeZone: 'Asia/Tokyo',
      nextTick: new Date(firstTick ?? ''),
    });
    expect(await barriers(page)).toEqual([]);
    await button(page, `Reset…: ${wanted}`).click();
    await button(page, 'Reset schedule').click();
    await button(page, 'Close').click();
    await page.getByText('Original: At 00:00').waitFor({ state: 'detached' });

    await tab(page, 'Overview').click();
    await link(page, '1 queue without a consumer').click();
    await link(page, 'mail').click();
    await page.getByText('"mail 9"').waitFor();
    expect(await queues.inspect('mail')).toMatchObject({ waiting: messages, inFlight: 0 });
    await tab(page, 'Instances').click();
    await page.getByText('up for').waitFor();
    await tab(page, 'Locks').click();
    await page.getByText('No lock is held at the moment.').waitFor();

    const views = ['jobs', 'job', 'run', 'queues', 'queue', 'messages', 'instances', 'locks'];
    await until(
      () => ['state', 'events', ...views].every((route) => traffic.has(route)),
      'each route is measured',
    );
    const [summaryBytes, viewBytes] = [['state', 'events'], views].map((routes) =>
      Math.max(...routes.map((route) => traffic.get(route) ?? 0)),
    );
    expect(summaryBytes! + viewBytes!).toBeLessThan(UPDATE_BYTES);
  });
});

it('an operator creates a job, corrects a refusal, and pauses a selection; a reader sees no payload', async () => {
  const { jobs, reports, open } = await start('create');
  await jobs.schedule('taken', LEAP_DAY);
  const page = await open('#jobs');
  await button(page, 'New job…').click();
  await field(page, 'Name').fill('taken');
  await page.getByRole('radio', { name: 'Interval' }).check();
  await field(page, 'Interval').fill('90m');
  await field(page, 'Payload').fill('{"secret": "<img src=x>"}');
  await page.getByText('Every 90 min').waitFor();
  await button(page, 'Create job').click();
  await page.getByText('because a job has that name').waitFor();
  await field(page, 'Name').fill('fresh');
  await page.keyboard.press('Enter');
  await link(page, 'View the job').click();
  await page.getByText('{"secret":"<img src=x>"}').waitFor();
  await button(page, 'Run…: fresh').click();
  await button(page, 'Run job').click();
  await link(page, 'View the run').click();
  await page.getByText('Succeeded').waitFor();
  expect(reports.received).toEqual([{ secret: '<img src=x>' }]);

  await go(page, '#jobs');
  await link(page, 'taken').waitFor();
  await link(page, 'fresh').waitFor();
  await page.getByLabel('Select this page').check();
  await button(page, 'Pause 2…').click();
  await button(page, 'Pause').click();
  await page.getByText('Paused 2 jobs.').waitFor();
  expect((await jobs.schedules()).jobs).toMatchObject([{ pausedBy: 'admin' }, { pausedBy: 'admin' }]);

  const reader = await open('#job=fresh', 'reader');
  await reader.getByText('Every 90 min').waitFor();
  expect(await reader.getByRole('main').innerText()).not.toMatch(/Payload|secret|…/);
});
