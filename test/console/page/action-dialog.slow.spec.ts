import { describe, expect, it } from '@jest/globals';
import type { ConsoleAction } from '../../../lib/console/state.js';
import { until } from '../../support/until.js';
import { healthy, degraded, failedReport, missedNightly } from './sample-data.js';
import { show, VIEWS } from './sample-views.js';
import { useBrowser, visit } from './visit.js';

useBrowser();

const RUN = healthy.jobs?.find(({ job }) => job === 'Stock.import')?.runs.rows[0]?.id ?? '';
const REPORT = failedReport.job;

/** The view, button, dialog title, confirmation button and expected action. */
const STEPS: readonly [at: string, button: string, asks: string, yes: string, action: ConsoleAction][] = [
  [
    '#locks',
    'Release…: seat:002',
    'Release this lock?',
    'Release lock',
    { type: 'release-lock', key: 'seat:002', fence: '9101' },
  ],
  [
    '#leaders',
    'Change…: prices',
    'Change the leader of this group?',
    'Change leader',
    { type: 'resign-leader', group: 'prices', fence: '1798430451718118' },
  ],
  ['#jobs', 'Run…: Carts.sweep', 'Run this job now?', 'Run job', { type: 'trigger-job', job: 'Carts.sweep' }],
  [
    '',
    `Rerun…: ${REPORT}`,
    'Run this tick now?',
    'Run tick',
    { type: 'rerun-tick', run: failedReport.rerun!, ifLast: true },
  ],
  ['#jobs', 'Pause…: Carts.sweep', 'Pause this job?', 'Pause', { type: 'pause-job', job: 'Carts.sweep' }],
  [
    '#jobs',
    'Resume…: Newsletter.weekly',
    'Resume this job?',
    'Resume',
    { type: 'resume-job', job: 'Newsletter.weekly' },
  ],
  [
    '#job=Stock.import',
    `Cancel…: ${RUN}`,
    'Cancel this run?',
    'Cancel run',
    { type: 'cancel-run', run: RUN },
  ],
  [
    '#queues',
    'Redrive…: mail',
    'Redrive the dead letters?',
    'Redrive',
    { type: 'redrive-queue', queue: 'mail', max: 37 },
  ],
  ['#queue=mail', 'Pause…: mail', 'Pause this queue?', 'Pause', { type: 'pause-queue', queue: 'mail' }],
  ['#queues', 'Resume…: photos', 'Resume this queue?', 'Resume', { type: 'resume-queue', queue: 'photos' }],
];

describe('An operator', () => {
  it.each(STEPS)('at "%s" confirms "%s" and sees the result', async (at, button, asks, yes, action) => {
    const { page, stub } = await visit(degraded, { at });
    stub.answer = { done: true, says: 'It was done, says the server.' };

    await page.getByRole('button', { name: button, exact: true }).click();
    const dialog = page.getByRole('dialog', { name: asks });
    expect(await dialog.innerText()).toContain(Object.values(action)[1]);
    expect(stub.actions).toEqual([]);

    await dialog.getByRole('button', { name: yes }).click();
    await dialog.getByText('It was done, says the server.').waitFor();
    expect(stub.actions).toEqual([{ action, header: '1' }]);

    await dialog.getByRole('button', { name: 'Close' }).click();
    await dialog.waitFor({ state: 'detached' });
  });

  it('can dismiss the dialog', async () => {
    const { page, stub } = await visit(healthy, { at: '#locks' });

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('button', { name: 'Dismiss' }).click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('dialog').waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(stub.actions).toEqual([]);
  });

  it('sends one action on a double click', async () => {
    const { page, stub } = await visit(healthy, { at: '#jobs' });

    await page.getByRole('button', { name: 'Run…: Carts.sweep' }).click();
    await page.getByRole('button', { name: 'Run job' }).dblclick();
    await page.getByText('It is done.').waitFor();
    expect(stub.actions).toHaveLength(1);
  });

  it('sees why an action failed', async () => {
    const { page, stub } = await visit(healthy, { at: '#locks' });
    stub.answer = { done: false, says: '"seat:002" is not held.' };

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByRole('status').filter({ hasText: '"seat:002" is not held.' }).waitFor();
  });

  it('sees that the outcome is unknown if there is no response', async () => {
    const { page, stub } = await visit(healthy, { at: '#locks', fails: true });

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    stub.isUnresponsive = true;
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByText('the outcome is unknown. Check the current state before retrying.').waitFor();
  });

  it('applies an action to those selected jobs on which it works, and sees each that failed', async () => {
    const { page, stub } = await visit(degraded, { at: '#jobs' });
    for (const job of ['Invoices.send', REPORT, 'Reports.nightly', 'Newsletter.weekly'])
      await page.getByLabel(`Select ${job}`).check();
    expect(await page.locator('.selection button').allInnerTexts()).toEqual([
      'Rerun 2…',
      'Pause 3…',
      'Resume 1…',
    ]);

    stub.answer = { done: false, says: 'Requested a rerun of 1 of 2 runs.', failures: ['It has succeeded.'] };
    await page.getByRole('button', { name: 'Rerun 2…' }).click();
    await page.getByRole('button', { name: 'Rerun', exact: true }).click();
    await page.getByRole('status').getByText('It has succeeded.').waitFor();
    expect(stub.actions).toMatchObject([
      { action: { type: 'rerun-ticks', runs: [failedReport.rerun, missedNightly.rerun] } },
    ]);
  });

  it('is not offered what would be refused', async () => {
    const jobs = [
      { ...failedReport, canTrigger: false, canReschedule: false, conditions: ['finished' as const] },
    ];
    const { page, stub } = await visit(
      { ...degraded, jobs },
      { at: '#jobs', prepare: (it) => (it.handlers = []) },
    );
    await page.getByText(REPORT).click();
    await page.getByText('Next ticks').waitFor();
    expect(await page.getByRole('button', { name: /^(Run|Pause|Edit schedule)…/ }).count()).toBe(0);
    await page.goBack();
    await until(() => stub.requestCount('handlers') > 2, 'the handlers are read again');
    expect(await page.getByRole('button', { name: 'New job…' }).count()).toBe(0);
  });

  it('with read-only access has no action buttons', async () => {
    const { page } = await visit({ ...degraded, write: false });
    for (const view of Object.values(VIEWS).filter((one) => !('arrange' in one))) {
      await show(page, view);
      expect(await page.locator('button:has-text("…"), [type=checkbox]').count()).toBe(0);
    }
  });

  it('loses the buttons when write access is revoked', async () => {
    const { page, stub } = await visit(healthy, { at: '#jobs' });
    await page.getByRole('button', { name: 'Run…: Carts.sweep' }).waitFor();

    stub.show({ ...healthy, write: false });
    await until(async () => (await page.getByRole('button', { name: /…:/ }).count()) === 0, 'no buttons');
  });
});
