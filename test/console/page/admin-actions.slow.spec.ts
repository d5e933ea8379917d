import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable, type INestApplication } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { JobService, LockModule, LockService, OncePerTick } from 'nestjs-interlock';
import type { ConsoleAction } from 'nestjs-interlock/console';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import type { Page } from 'playwright-core';
import { runId } from '../../../lib/jobs/records/state/run-id.js';
import { JobLogClient } from '../../../lib/jobs/records/job-log-client.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp, isAdmin, StaffGuard, type Platform } from '../../support/apps/console-app.js';
import { until } from '../../support/until.js';
import { go, useBrowser, visitUrl } from './visit.js';

useBrowser();

beforeAll(() => run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]));

const MARKUP = '<img src=x onerror=alert(1)>';
const JOB = 'Reports.yearly';
const REMOVED_JOB = `Old.${MARKUP}`;
const TOKEN = 'csrf-token';

@Injectable()
class Reports {
  isBroken = false;
  readonly ticks: (number | undefined)[] = [];

  constructor(private readonly jobs: JobService) {}

  @Cron('0 0 1 1 *')
  @OncePerTick({ retry: { times: 1, backoff: '1h' } })
  yearly(): void {
    this.jobs.current?.log(`line ${MARKUP}`);
    if (this.isBroken) throw new Error(`error ${MARKUP}`, { cause: new Error('disk full') });
    this.ticks.push(this.jobs.current?.tick.getTime());
  }
}

/** Double-submit protection: a POST needs the token in a cookie and in a header. */
function csrfMiddleware(
  { method, headers }: IncomingMessage,
  response: ServerResponse,
  next: () => void,
): void {
  if (method !== 'POST' || (headers.cookie === `csrf=${TOKEN}` && headers['x-csrf-token'] === TOKEN)) next();
  else response.writeHead(403).end();
}

function csrfToken(_: unknown, response: { header(name: string, value: string): unknown }): string {
  response.header('set-cookie', `csrf=${TOKEN}`);
  return TOKEN;
}

/** An application with a missed tick, a removed job and 22 dead letters. */
async function start(
  platform: Platform,
  prepare = (app: INestApplication): unknown => app.use(csrfMiddleware),
) {
  const imports = [ScheduleModule.forRoot(), LockModule.forRoot(), QueueModule.forRoot({ maxDeliveries: 1 })];
  const console = await consoleApp(
    platform,
    { guards: [StaffGuard], write: isAdmin, csrfToken },
    { imports, providers: [Reports] },
    prepare,
  );
  const { app, url } = console;
  const [locks, jobs, queues] = [app.get(LockService), app.get(JobService), app.get(QueueService)];
  await until(async () => (await jobs.list())[0]?.replicas.length === 1, 'the job is registered');

  const logs = new JobLogClient(runtimeOf(locks).context.server);
  await logs.add(REMOVED_JOB, { type: 'plan', plan: { job: REMOVED_JOB, pattern: '0 3 * * *' } });
  const tickMs = Math.floor(Date.now() / 1_000 - 3_600) * 1_000;
  const missed = { id: runId(JOB, tickMs), tickMs, cause: 'cron', attempt: 1 } as const;
  await logs.add(JOB, {
    type: 'late',
    order: missed,
    replica: '',
    outcome: 'missed',
    error: `reason ${MARKUP}`,
    beganMs: tickMs,
    endedMs: tickMs,
  });

  const ids: string[] = [];
  for (let nth = 0; nth < 22; nth++) {
    ids.push((await queues.push('mail', `payload ${nth} ${MARKUP}`)).id);
    await (await queues.take('mail'))?.nack({ error: new Error(`bounce ${nth} ${MARKUP}`) });
  }
  const open = (at = '', staff = 'admin') =>
    visitUrl(`${url}/`, { at, extraHTTPHeaders: { 'x-staff': staff }, fails: true });
  return { ...console, locks, jobs, queues, missed, ids, open, reports: app.get(Reports) };
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });

/** Clicks an action, confirms it, and expects success. */
async function perform(page: Page, action: string, confirmation: string): Promise<void> {
  await button(page, action).click();
  await button(page, confirmation).click();
  await button(page, 'Close').waitFor();
  expect(await page.locator('.answer.bad, img').allInnerTexts()).toEqual([]);
  await button(page, 'Close').click();
}

describe('an operator behind CSRF middleware', () => {
  it('reruns a missed tick once, which clears its alarm', async () => {
    const { open, reports, missed } = await start('Express');
    const page = await open();
    await page.getByRole('heading', { name: '1 missed run' }).waitFor();
    await page.getByText(`reason ${MARKUP}`).waitFor();
    await perform(page, `Rerun…: ${JOB}`, 'Run tick');
    await page.getByRole('heading', { name: '1 job that no instance can run' }).waitFor();
    expect(reports.ticks).toEqual([missed.tickMs]);
    await go(page, `#job=${JOB}`);
    await page.getByText('resolved by a later run').waitFor();
    expect(await page.getByRole('button', { name: /^Rerun/ }).count()).toBe(0);
  });

  it('sees a pending retry, opens the failed run by its link, and replaces the retry with a rerun', async () => {
    const { open, jobs, reports, url } = await start('Fastify');
    reports.isBroken = true;
    const id = await jobs.trigger(JOB);
    await until(async () => (await jobs.run(id))?.outcome === 'failed', 'the failure');
    const page = await open(`#job=${JOB}`);
    await page.getByText(/retry.*attempt 2, in \d+ (min|h)/).waitFor();
    await button(page, `Run…: ${JOB}`).click();
    await page.getByText('A run of this job is already pending.').waitFor();
    await button(page, 'Dismiss').click();

    await page.getByRole('link', { name: /^Missed:/ }).waitFor();
    await page.getByRole('link', { name: 'Failed 1' }).click();
    await page.getByRole('link', { name: /^Missed:/ }).waitFor({ state: 'detached' });
    await page.getByRole('link', { name: `Failed: ${id}` }).click();
    await page.reload();
    await page.getByText(`line ${MARKUP}`).waitFor();
    await page.getByText(/error <img.*at Reports\.yearly.*Caused by: Error: disk full/s).waitFor();
    expect(await button(page, `Rerun…: ${id}`).count()).toBe(0);

    reports.isBroken = false;
    await perform(page, `Cancel…: ${id}#2`, 'Cancel run');
    await perform(page, `Rerun…: ${id}`, 'Run tick');
    await page.getByRole('link', { name: `${id}#` }).click();
    await page.getByRole('article').getByText('Succeeded').waitFor();
    expect(reports.ticks).toHaveLength(1);

    await page.goto(`${url}/#run=${encodeURIComponent(MARKUP)}`);
    await page.getByText('no longer kept').waitFor();
    expect(await page.getByRole('article').innerText()).toContain(MARKUP);
  });

  it('deletes a removed job', async () => {
    const { open, jobs } = await start('Express');
    const page = await open();
    await page.getByRole('link', { name: REMOVED_JOB }).click();
    await perform(page, `Delete…: ${REMOVED_JOB}`, 'Delete job');
    await page.getByText('This job does not exist, or has been deleted.').waitFor();
    expect(await page.getByRole('button').count()).toBe(0);
    expect(await jobs.list()).toMatchObject([{ job: JOB }]);
    await go(page, `#job=${JOB}`);
    await button(page, `Run…: ${JOB}`).waitFor();
    expect(await button(page, `Delete…: ${JOB}`).count()).toBe(0);
  });

  it('pages through dead letters, retries one and deletes another', async () => {
    const { open, queues, ids } = await start('Fastify');
    const page = await open();
    await page.getByRole('link', { name: 'mail', exact: true }).click();
    await button(page, 'Next').click();
    await page.getByText(`bounce 21 ${MARKUP}`).waitFor();
    await page.getByText(`payload 21 ${MARKUP}`).waitFor();
    await perform(page, `Retry…: ${ids[21]}`, 'Retry');
    await perform(page, `Delete…: ${ids[20]}`, 'Delete');
    await page.getByText('No dead letters on this page.').waitFor();
    expect(await queues.inspect('mail')).toMatchObject({ waiting: 1, dead: 20 });
    expect(await queues.pop('mail')).toMatchObject({ id: ids[21] });
  });
});

describe('a read-only viewer', () => {
  it('sees no actions or payloads, and internal locks only on request', async () => {
    const { open, locks } = await start('Express');
    await using claim = await locks.acquire('tick:Other.job');
    await using seat = await locks.acquire('seat:1');
    const page = await open('#locks', 'reader');
    await page.getByText(seat.key).waitFor();
    expect(await page.getByText(claim.key).count()).toBe(0);
    await page.getByRole('link', { name: 'with internal locks' }).click();
    await page.getByText(claim.key).waitFor();

    await go(page, '#queue=mail?state=dead');
    await page.getByText(`bounce 0 ${MARKUP}`).waitFor();
    expect(await page.getByRole('main').getByText('payload').count()).toBe(0);
    expect(await page.getByRole('button', { name: /…:/ }).count()).toBe(0);
  });
});

it.each(['Express', 'Fastify'] as const)(
  'refuses unauthorized and invalid actions on %s',
  async (platform) => {
    const { ask, act, jobs, queues, missed, ids } = await start(platform, () => undefined);
    const [queue, id = ''] = ['mail', ids[0]];
    const actions: ConsoleAction[] = [
      { type: 'rerun-tick', run: missed.id },
      { type: 'delete-job', job: REMOVED_JOB },
      { type: 'retry-dead-letter', queue, id },
      { type: 'delete-dead-letter', queue, id },
    ];
    const before = await jobs.list();
    for (const action of actions) {
      const responses = [
        await act(undefined, action),
        await act('reader', action),
        await act('admin', action, {}),
      ];
      expect(responses.map(({ status }) => status)).toEqual([403, 403, 403]);
    }
    for (const action of [
      { type: 'delete-job', job: JOB },
      { type: 'retry-dead-letter', queue, id: 'other' },
      { type: 'delete-dead-letter', queue, id: 'other' },
    ]) {
      const response = await act('admin', action);
      expect([response.status, await response.json()]).toMatchObject([200, { done: false }]);
    }
    expect((await act('admin', { type: 'delete-dead-letter', queue })).status).toBe(400);
    expect((await ask('/dead-letters?queue=mail&after=%20', { staff: 'reader' })).status).toBe(400);
    expect(await jobs.list()).toEqual(before);
    expect(await queues.inspect(queue)).toMatchObject({ waiting: 0, dead: 22 });
  },
);
