import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Sharded, type Shard } from 'nestjs-interlock';
import type { Page } from 'playwright-core';
import { until } from '../../support/until.js';
import { button, redisConsole, useConsolePage } from './redis-console.js';

useConsolePage();

const DAY_MS = 86_400_000;

/** The times of a list of ticks, without the countdowns. */
async function ticksIn(page: Page, role: 'dialog' | 'main'): Promise<string[]> {
  const items = page.getByRole(role).getByRole('list', { name: 'Next ticks' }).getByRole('listitem');
  await items.first().waitFor();
  return (await items.allInnerTexts()).map((text) => text.replace(/(?<=UTC).*/s, ''));
}

it('previews the ticks that an interval gives a declared job, and shows them afterwards', async () => {
  const { jobs, open } = await redisConsole();
  const page = await open('#job=Reports.yearly', { timezoneId: 'UTC' });
  await button(page, 'Edit schedule…: Reports.yearly').click();
  await page.getByRole('radio', { name: 'Interval' }).check();
  await page.getByRole('textbox', { name: 'Interval' }).fill('24h');
  await page.getByText('Every 1 day').waitFor();
  const preview = await ticksIn(page, 'dialog');
  expect(preview).toEqual(Array.from({ length: 5 }, () => expect.stringContaining('00:00:00 UTC')));

  await button(page, 'Save schedule').click();
  await page.getByText('Changed the schedule of "Reports.yearly" to "every 24h".').waitFor();
  await button(page, 'Close').click();
  await page.getByText('overridden').waitFor();
  expect(await ticksIn(page, 'main')).toEqual(preview);
  await until(async () => (await jobs.list())[0]?.pattern === `every ${DAY_MS} ms`, 'the new plan');
  expect(Number((await jobs.list())[0]?.nextTick)).toBe(Math.ceil(Date.now() / DAY_MS) * DAY_MS);
});

it('previews the present ticks of a stored job whose interval is left as it is', async () => {
  const { jobs, open } = await redisConsole();
  await jobs.schedule('sync', { handler: 'report', every: '1h' });
  const scheduledMs = Date.now();
  const page = await open('#job=sync', { timezoneId: 'UTC' });
  const ticks = await ticksIn(page, 'main');
  await until(() => Date.now() > scheduledMs + 2_000, 'another second');
  await button(page, 'Edit schedule…: sync').click();
  expect(await ticksIn(page, 'dialog')).toEqual(ticks);
});

it('says that an overdue one-off job runs when it is resumed, and that a finished one does not run again', async () => {
  const { jobs, reports, open } = await redisConsole();
  await jobs.schedule('trial', { handler: 'report', at: Date.now() + DAY_MS });
  await jobs.pause('trial');
  await jobs.schedule('trial', { handler: 'report', at: Date.now() });
  const page = await open('#job=trial');
  await button(page, 'Edit schedule…: trial').click();
  await page.getByText('the job runs as soon as it is resumed').waitFor();
  await button(page, 'Dismiss').click();

  await button(page, 'Resume…: trial').click();
  const text = await page.getByRole('dialog').innerText();
  expect(text).toContain('so it runs now');
  expect(text).not.toContain('caught up');
  await button(page, 'Resume').click();
  await page.getByText('its time has passed, so it runs now').waitFor();
  await button(page, 'Close').click();
  await page.getByText('finished', { exact: true }).waitFor();

  await button(page, 'Edit schedule…: trial').click();
  await page.getByText('saving it starts no run').waitFor();
  await page.getByRole('textbox', { name: 'One time' }).fill(new Date(Date.now() - 60_000).toISOString());
  await page.getByText('so the job runs at once').waitFor();
  expect(reports.started).toEqual(['trial']);
  await button(page, 'Save schedule').click();
  await until(() => reports.started.length === 2, 'the promised run');
});

it('warns before it deletes a running job', async () => {
  const { jobs, reports, open } = await redisConsole();
  const work = Promise.withResolvers<void>();
  reports.work = work.promise;
  await jobs.schedule('sync', { handler: 'report', at: Date.now() });
  await until(() => reports.started.length === 1, 'the run');
  const page = await open('#job=sync');
  await button(page, 'Delete…: sync').click();
  expect(await page.getByRole('dialog').innerText()).toContain('This job is running now');
  work.resolve();
});

it('says why the failed run of a sharded job has no rerun', async () => {
  @Injectable()
  class Mailboxes {
    @Cron('* * * * * *')
    @Sharded({ group: 'mailboxes', shards: 2 })
    async read(_shards: readonly Shard[]): Promise<void> {
      throw new Error('broken');
    }
  }
  const { open } = await redisConsole({ providers: [Mailboxes] });
  const page = await open('#job=Mailboxes.read');
  await page
    .getByRole('region', { name: /^Failed/ })
    .getByText('the shards are spread over instances')
    .waitFor();
  expect(await page.getByRole('button', { name: /^Rerun/ }).count()).toBe(0);
});

it('keeps the focus after an action, also if the action removes its button', async () => {
  const { locks, open } = await redisConsole();
  const focused = (page: Page) =>
    page.evaluate(`document.activeElement.getAttribute('aria-label') ?? document.activeElement.className`);
  const jobPage = await open('#jobs');
  await button(jobPage, 'Pause…: Reports.yearly').click();
  await button(jobPage, 'Pause').click();
  await button(jobPage, 'Close').click();
  await button(jobPage, 'Resume…: Reports.yearly').waitFor();
  expect(await focused(jobPage)).toBe('Resume…: Reports.yearly');

  await locks.acquire('seat:12', { renew: false });
  const page = await open('#locks');
  await page.getByRole('button', { name: /^Release…/ }).click();
  await button(page, 'Release lock').click();
  await button(page, 'Close').click();
  await page.getByText('No lock is held at the moment.').waitFor();
  await page.locator('dialog').waitFor({ state: 'detached' });
  expect(await focused(page)).toBe('view');
});

it('tells only a viewer that the console is read-only, and gives the tabs 44 px on a phone', async () => {
  const { open } = await redisConsole();
  const notice = 'You have read-only access, so payloads and results are hidden.';
  const page = await open('', { staff: 'reader', viewport: { width: 360, height: 740 } });
  await page.getByText(notice).waitFor();
  const tabs = await page.getByRole('navigation', { name: 'Views' }).getByRole('link').all();
  const boxes = await Promise.all(tabs.map((tab) => tab.boundingBox()));
  expect(boxes).toHaveLength(4);
  expect(Math.min(...boxes.flatMap((box) => [box?.width ?? 0, box?.height ?? 0]))).toBeGreaterThanOrEqual(44);

  const admin = await open('');
  await admin.getByText('live', { exact: true }).waitFor();
  expect(await admin.getByText(notice).count()).toBe(0);
});

it('names a key on the overview as soon as calls have timed out on it', async () => {
  const { locks, open } = await redisConsole();
  await using _ = await locks.acquire('seat:12');
  const page = await open('');
  await page.getByText('No problems.').waitFor();
  for (const _call of [1, 2])
    await expect(locks.acquire('seat:12', { wait: '100ms', reentrant: false })).rejects.toThrow('seat:12');
  await page.getByRole('list', { name: 'Timeouts' }).getByText('2 calls timed out').waitFor();
  await page.getByRole('link', { name: 'seat:12' }).click();
  await page.getByRole('button', { name: /^Release…/ }).waitFor();
});
