import { expect, it } from '@jest/globals';
import { UnauthorizedException } from '@nestjs/common';
import type { LockEvent } from 'nestjs-interlock';
import type { ConsoleSummary } from 'nestjs-interlock/console';
import { recordLog } from '../../support/apps/log-recorder.js';
import { until } from '../../support/until.js';
import { button, redisConsole, useConsolePage } from './redis-console.js';
import { go } from './visit.js';

useConsolePage();
const log = recordLog();

const UNKNOWN = 'The outcome is unknown';

it('reports a run whose request was not confirmed as unknown, also in the audit log', async () => {
  const { proxy, locks, reports, open } = await redisConsole();
  const audit: LockEvent[] = [];
  locks.events$.subscribe((event) => event.type === 'steered' && audit.push(event));
  const page = await open('#job=Reports.yearly');
  await button(page, 'Run…: Reports.yearly').click();

  const held = proxy.holdReply((words) => words.some((word) => word.includes('"cause":"manual"')));
  await button(page, 'Run job').click();
  await page.getByRole('dialog').getByText(UNKNOWN).waitFor();
  held.release();

  await until(() => reports.started.length === 1, 'the run');
  expect(audit).toEqual([
    expect.objectContaining({
      action: 'trigger-job',
      done: undefined,
      says: expect.stringContaining(UNKNOWN),
    }),
  ]);
  expect(log.log).toContainEqual(expect.stringContaining(`"admin" attempted trigger-job: ${UNKNOWN}`));
});

it('reports a release without a response as unknown, and a job that it could not read as unchanged', async () => {
  const { proxy, locks, open } = await redisConsole();
  await locks.acquire('seat:12', { renew: false });
  const [lockPage, jobPage] = [await open('#locks'), await open('#job=Reports.yearly')];
  await lockPage.getByRole('button', { name: /^Release…/ }).click();
  await button(jobPage, 'Pause…: Reports.yearly').click();

  proxy.pause('replies');
  await button(lockPage, 'Release lock').click();
  await lockPage
    .getByRole('dialog')
    .getByText(new RegExp(`${UNKNOWN}|^Could not`))
    .waitFor();
  expect(await lockPage.getByRole('dialog').innerText()).toContain(UNKNOWN);
  await button(jobPage, 'Pause').click();
  await jobPage.getByText('Nothing was done to "Reports.yearly"').waitFor();
  proxy.resume();
});

it('shows no empty list and no count if it is first opened during an outage', async () => {
  const { proxy, queues, ask, open } = await redisConsole();
  await queues.push('mail', 1);
  await proxy.refuse();

  const page = await open('');
  for (const view of ['#overview', '#jobs', '#locks', '#queues', '#queue=mail', '#instances']) {
    await go(page, view);
    await page.getByRole('heading', { name: 'The lock server could not be read' }).waitFor();
    expect(await page.getByRole('main').innerText()).not.toMatch(/No \w+|not found|0 (in use|jobs|queues)/);
  }
  for (const path of ['/jobs', '/locks', '/queues', '/queue?name=mail', '/instances']) {
    const response = await ask(path, { staff: 'admin' });
    expect({ path, status: response.status }).toEqual({ path, status: 503 });
    expect(await response.text()).toContain('could not be read');
  }

  await proxy.accept();
  await go(page, '#queue=mail');
  await page.getByRole('region', { name: 'Counts' }).waitFor();
});

it('shows one warning for an outage, and only the error under a new filter', async () => {
  const { proxy, jobs, locks, queues, open } = await redisConsole();
  await jobs.schedule('sync', { handler: 'report', every: '1h' });
  await queues.push('mail', 1, { delay: '1h' });
  await locks.acquire('seat:12');
  const [overview, page] = [await open(''), await open('#locks')];
  await overview.getByText('No problems.').waitFor();
  await page.getByText('seat:12', { exact: true }).waitFor();

  await proxy.refuse();
  await overview.getByRole('heading', { name: '1 server down' }).waitFor();
  await overview.getByRole('img', { name: '1 warning', exact: true }).waitFor();
  await page.getByRole('searchbox').fill('order:*');
  await page.getByText('seat:12', { exact: true }).waitFor({ state: 'detached' });
  await page
    .getByRole('alert')
    .getByText(/could not/i)
    .waitFor();
  expect(await page.getByText(/No locks? /).count()).toBe(0);
  await proxy.accept();
});

it('warns of lost data after Redis has restarted empty, and takes no instance for dead', async () => {
  const { server, proxy, jobs, ask, open } = await redisConsole();
  await jobs.schedule('sync', { handler: 'report', every: '1h' });
  const page = await open('');
  await page.getByText('No problems.').waitFor();
  const summary = async () =>
    (await (await ask('/state?summary', { staff: 'admin' })).json()) as ConsoleSummary;
  // only a heartbeat that has been stored for a while can prove a loss
  const { atMs } = await summary();
  await until(async () => (await summary()).atMs > atMs + 8_000, 'three heartbeats', 60_000, 200);

  await server.kill();
  await server.restart();
  proxy.cut();
  const kinds = new Set<string>();
  await until(
    async () => {
      const { alerts, problems, isCounting, stale } = await summary();
      for (const { kind } of alerts) kinds.add(kind);
      return problems.join().includes('has lost data') && !isCounting && !stale && alerts.length === 0;
    },
    'a settled summary with the warning',
    60_000,
    200,
  );
  await page.getByText('The lock server has lost data').waitFor();
  expect(kinds.difference(new Set(['servers-down']))).toEqual(new Set());
});

it('ends the stream of a user whom the guard no longer admits, and keeps that of another live', async () => {
  const signedOut = new Set<unknown>();
  const { ask, open } = await redisConsole({
    guard: {
      canActivate: (context) => {
        if (signedOut.has(context.switchToHttp().getRequest<{ user: { name: string } }>().user.name))
          throw new UnauthorizedException();
        return true;
      },
    },
  });
  const [page, other] = [await open('', { staff: 'anna' }), await open('')];
  await Promise.all([page, other].map((one) => one.getByText('live', { exact: true }).waitFor()));
  const requests: string[] = [];
  other.on('request', (request) => requests.push(request.url().split('/').at(-1) ?? ''));
  const stream = await ask('/events', { staff: 'anna' });

  signedOut.add('anna');
  await page.getByText('You are not signed in').waitFor();
  expect(await stream.text()).toContain('data: ');
  await until(() => requests.length >= 2, 'two more streams');
  expect(new Set(requests)).toEqual(new Set(['events?summary']));
});
