import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { beforeAll, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobHandler, JobService, LockModule, OncePerTick, type JobContext } from 'nestjs-interlock';
import type { Page } from 'playwright-core';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp, isAdmin, StaffGuard } from '../../support/apps/console-app.js';
import { until } from '../../support/until.js';
import { go, useBrowser, visitUrl } from './visit.js';

useBrowser();

beforeAll(() => run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]));

@Injectable()
class Reports {
  isBroken = false;
  readonly succeeded: string[] = [];

  @JobHandler('report')
  send({ name }: JobContext): object {
    if (this.isBroken) throw new Error('broken');
    this.succeeded.push(name);
    return { sent: 212 };
  }

  @Cron('0 0 1 1 *')
  @OncePerTick({ retry: { times: 2, backoff: '5m' }, overlap: 'queue' })
  yearly(): void {}
}

type Refusal = (response: ServerResponse) => unknown;

const signInPage: Refusal = (response) =>
  response.writeHead(200, { 'content-type': 'text/html' }).end('Sign in');

async function start() {
  const session: { refuse?: Refusal | undefined } = {};
  const signIn = ({ url }: IncomingMessage, response: ServerResponse, next: () => void): unknown => {
    if (url === '/interlock/login') return signInPage(response);
    return session.refuse ? session.refuse(response) : next();
  };
  const { app, url } = await consoleApp(
    'Express',
    { guards: [StaffGuard], write: isAdmin },
    { imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Reports] },
    (created) => created.use(signIn),
  );
  const jobs = app.get(JobService);
  await until(async () => (await jobs.list())[0]?.replicas.length === 1, 'the declared job');
  return {
    jobs,
    session,
    reports: app.get(Reports),
    open: (at: string, staff = 'admin') =>
      visitUrl(`${url}/`, { at, extraHTTPHeaders: { 'x-staff': staff }, fails: true }),
    stored: async (prefix: string) => (await jobs.schedules({ prefix })).jobs[0],
  };
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const field = (page: Page, name: string) => page.getByRole('textbox', { name });

it('the edit form opens with an interval or a time, saves it, and does not undo a later change', async () => {
  const { jobs, open, stored } = await start();
  await jobs.schedule('sync', { handler: 'report', every: '90m' });
  await jobs.schedule('trial', { handler: 'report', at: '2090-01-31T09:00:00Z' });
  const page = await open('');
  for (const [job, name, before, after, pattern] of [
    ['sync', 'Interval', '90m', '2h', 'every 7200000 ms'],
    ['trial', 'One time', '2090-01-31T09:00:00Z', '2090-02-07T09:00:00+01:00', '2090-02-07T08:00:00.000Z'],
  ] as const) {
    await go(page, `#job=${job}`);
    await button(page, `Edit schedule…: ${job}`).click();
    expect(await field(page, name).inputValue()).toBe(before);
    await field(page, name).fill(after);
    await button(page, 'Save schedule').click();
    await button(page, 'Close').click();
    expect(await stored(job)).toMatchObject({ pattern, rescheduledBy: 'admin' });
  }

  await page.getByText('overridden').waitFor();
  await button(page, 'Edit schedule…: trial').click();
  await jobs.reschedule('trial', { cron: '30 6 * * *' }, { by: 'anna' });
  await button(page, 'Save schedule').click();
  await page.getByText('its schedule is now "30 6 * * *", set by "anna"').waitFor();
  expect(await stored('trial')).toMatchObject({ pattern: '30 6 * * *' });
});

it('the job page shows retry and overlap, and the result of a run only with write access', async () => {
  const { jobs, open } = await start();
  await jobs.schedule('sync', { handler: 'report', every: '1h', retry: { times: 3 }, overlap: 'skip' });
  const id = await jobs.trigger('sync');
  await until(async () => (await jobs.run(id))?.outcome === 'done', 'the run');
  const page = await open('#job=sync');
  await page.getByText('{"sent":212}').waitFor();
  expect(await page.locator('.facts').innerText()).toMatch(/Retry\s+3 times, after 10 s\s+Overlap\s+skip/);
  await page.getByRole('link', { name: `Succeeded: ${id}` }).click();
  await page.getByRole('article').getByText('{"sent":212}').waitFor();
  await go(page, '#job=Reports.yearly');
  await page.getByText('declared in code').waitFor();
  expect(await page.locator('.facts').innerText()).toMatch(/Retry\s+2 times, after 5 min\s+Overlap\s+queue/);

  const reader = await open('#job=sync', 'reader');
  await reader.getByRole('link', { name: `Succeeded: ${id}` }).waitFor();
  expect(await reader.getByText('"sent"').count()).toBe(0);
  await reader.getByRole('link', { name: `Succeeded: ${id}` }).click();
  await reader.getByText('No log is stored').waitFor();
  expect(await reader.getByText('"sent"').count()).toBe(0);
});

it('"Rerun all matching" reruns every page of a search, but no job that is paused or has failed since', async () => {
  const { jobs, reports, open } = await start();
  reports.isBroken = true;
  const fail = async (names: readonly string[]): Promise<void> => {
    await Promise.all(names.map((name) => jobs.schedule(name, { handler: 'report', at: Date.now() })));
    for (const name of names) await until(async () => (await jobs.runs(name))[0]?.outcome === 'failed', name);
  };
  const names = Array.from({ length: 130 }, (_, nth) => `report:${100 + nth}`);
  await fail([...names, 'report:paused', 'other']);
  await jobs.pause('report:paused');
  const page = await open('#jobs?search=report:*');
  await button(page, 'Rerun all matching…').click();
  await page.getByText('130 jobs named "report:*"').waitFor();
  await fail(['report:later']);
  reports.isBroken = false;
  await button(page, 'Rerun').click();
  await page.getByText('Requested a rerun of 130 runs.').waitFor();
  await until(() => reports.succeeded.length >= names.length, 'the reruns');
  expect(reports.succeeded.toSorted()).toEqual(names);
});

it('an expired login says so, in a view and in an action, and the form stays for another attempt', async () => {
  const { jobs, session, open, stored } = await start();
  await jobs.schedule('sync', { handler: 'report', every: '1h' });
  const page = await open('#job=sync');
  await button(page, 'Edit schedule…: sync').click();
  await field(page, 'Interval').fill('2h');
  await page.getByText('Every 2 h').waitFor();
  const refusals: Refusal[] = [
    (response) => response.writeHead(401).end(),
    (response) => response.writeHead(403).end(),
    signInPage,
    (response) => response.writeHead(302, { location: '/interlock/login' }).end(),
  ];
  for (const refuse of refusals) {
    session.refuse = refuse;
    const answered = page.waitForResponse(/\/act$/);
    await button(page, 'Save schedule').click();
    await answered;
    await page.getByText('Nothing was done, because your session has expired').waitFor();
    await page
      .getByRole('main')
      .getByText(/session has expired/)
      .waitFor();
  }
  session.refuse = undefined;
  await button(page, 'Save schedule').click();
  await button(page, 'Close').waitFor();
  expect(await stored('sync')).toMatchObject({ pattern: 'every 7200000 ms' });
});

it('an open view says that the login has expired when its event stream gets the sign-in page', async () => {
  const { session, open } = await start();
  const page = await open('#jobs');
  await page.getByRole('link', { name: /yearly/ }).waitFor();
  const renewed = page.waitForRequest(/\/events/);
  session.refuse = signInPage;
  await renewed;
  const message = page.getByText(/session has expired/).first();
  expect(await message.innerText()).toContain('Sign in and reload this page.');
});
