import { describe, expect, it } from '@jest/globals';
import type { ConsoleAction } from '../../../lib/console/state.js';
import { until } from '../../support/until.js';
import { healthy, locks, degraded } from './sample-data.js';
import type { StubServer } from './stub-server.js';
import { useBrowser, visit } from './visit.js';

useBrowser();

const prepare = (stub: StubServer): void => {
  stub.locks = locks;
  stub.runs = healthy.jobs?.flatMap((job) => [...job.runs].reverse()) ?? [];
};
const RUN = healthy.jobs?.find(({ job }) => job === 'Stock.import')?.runs.at(-1)?.id ?? '';

/** The button, dialog title, confirmation button and expected action. */
const STEPS: readonly [button: string, asks: string, yes: string, action: ConsoleAction][] = [
  ['Release…: seat:002', 'Release this lock?', 'Release lock', { type: 'release-lock', key: 'seat:002' }],
  [
    'Change…: prices',
    'Change the leader of this group?',
    'Change leader',
    { type: 'resign-leader', group: 'prices' },
  ],
  ['Run…: Carts.sweep', 'Run this job now?', 'Run job', { type: 'trigger-job', job: 'Carts.sweep' }],
  [
    'Run now…: Reports.nightly',
    'Run this tick now?',
    'Run tick',
    { type: 'rerun-tick', run: 'Reports.nightly@today' },
  ],
  ['Pause…: Carts.sweep', 'Pause this job?', 'Pause', { type: 'pause-job', job: 'Carts.sweep' }],
  [
    'Resume…: Newsletter.weekly',
    'Resume this job?',
    'Resume',
    { type: 'resume-job', job: 'Newsletter.weekly' },
  ],
  [`Cancel…: ${RUN}`, 'Cancel this run?', 'Cancel run', { type: 'cancel-run', run: RUN }],
  ['Redrive…: mail', 'Redrive the dead letters?', 'Redrive', { type: 'redrive-queue', queue: 'mail' }],
  ['Pause…: mail', 'Pause this queue?', 'Pause', { type: 'pause-queue', queue: 'mail' }],
  ['Resume…: photos', 'Resume this queue?', 'Resume', { type: 'resume-queue', queue: 'photos' }],
];

describe('An operator', () => {
  it.each(STEPS)('confirms "%s" and sees the result', async (button, asks, yes, action) => {
    const { page, stub } = await visit(degraded, { prepare });
    stub.answer = { done: true, says: 'It was done, says the server.' };
    if (action.type === 'cancel-run')
      await page.getByRole('button', { name: 'Runs of Stock.import' }).click();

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
    const { page, stub } = await visit(healthy, { prepare });

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('button', { name: 'Dismiss' }).click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(stub.actions).toEqual([]);
  });

  it('sends one action on a double click', async () => {
    const { page, stub } = await visit(healthy, { prepare });

    await page.getByRole('button', { name: 'Run…: Carts.sweep' }).click();
    await page.getByRole('button', { name: 'Run job' }).dblclick();
    await page.getByText('It is done.').waitFor();
    expect(stub.actions).toHaveLength(1);
  });

  it('sees why an action failed', async () => {
    const { page, stub } = await visit(healthy, { prepare });
    stub.answer = { done: false, says: '"seat:002" is not held.' };

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByRole('status').filter({ hasText: '"seat:002" is not held.' }).waitFor();
  });

  it('sees that the outcome is unknown if there is no response', async () => {
    const { page, stub } = await visit(healthy, { prepare, fails: true });

    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    stub.isUnresponsive = true;
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByText('the outcome is unknown. Check the current state before retrying.').waitFor();
  });

  it('with read-only access has no action buttons', async () => {
    const { page } = await visit({ ...degraded, write: false }, { prepare });

    await page.getByText('seat:018').waitFor();
    expect(await page.getByRole('button', { name: /…:/ }).count()).toBe(0);
  });

  it('loses the buttons when write access is revoked', async () => {
    const { page, stub } = await visit(healthy, { prepare });
    await page.getByRole('button', { name: 'Run…: Carts.sweep' }).waitFor();

    stub.show({ ...healthy, write: false });
    await until(async () => (await page.getByRole('button', { name: /…:/ }).count()) === 0, 'no buttons');
  });
});
