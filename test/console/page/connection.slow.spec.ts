import { describe, expect, it } from '@jest/globals';
import { until } from '../../support/until.js';
import { healthy, degraded } from './sample-data.js';
import { useBrowser, visit } from './visit.js';

useBrowser();

describe('the console page', () => {
  it('shows a lost connection and reconnects', async () => {
    const { page, stub } = await visit(healthy, { fails: true });
    await page.getByText('live', { exact: true }).waitFor();

    stub.refuse = 503;
    stub.hangUp();
    await page.getByText('The connection to the console was lost.').waitFor();
    await page.getByText('The console returned an error (503).').waitFor();
    // the previous data stays visible
    await page.getByRole('region', { name: 'Jobs' }).waitFor();

    stub.refuse = undefined;
    stub.show(degraded);
    await page.getByRole('heading', { name: '2 failed jobs' }).waitFor();
    await page.getByText('live', { exact: true }).waitFor();
  });

  it('reconnects with exponential backoff, or at once on demand', async () => {
    const { page, stub } = await visit(healthy, { fails: true });
    await page.getByText('live', { exact: true }).waitFor();

    stub.refuse = 503;
    stub.hangUp();
    await until(() => stub.requestCount('state') >= 4, 'three attempts');
    await page.getByText(/Retrying in [3-9] s\./).waitFor();

    stub.refuse = undefined;
    await page.getByRole('button', { name: 'Retry now' }).click();
    await page.getByText('live', { exact: true }).waitFor();
  });

  it.each([
    [401, 'You are not signed in, or your session has expired. Sign in and reload this page.'],
    [403, 'You do not have access to this console.'],
  ])('explains HTTP status %i', async (status, says) => {
    const { page, stub } = await visit(healthy, { fails: true });
    await page.getByText('live', { exact: true }).waitFor();

    stub.refuse = status;
    stub.hangUp();
    await page.getByText(says).waitFor();
  });

  it('disconnects while hidden', async () => {
    const { page, stub } = await visit(healthy);
    await until(() => stub.viewerCount === 1, 'a listener');

    // an automated browser reports all tabs as visible
    const look = (isHidden: boolean): Promise<unknown> =>
      page.evaluate(
        `Object.defineProperty(document, 'hidden', { configurable: true, value: ${isHidden} });
         document.dispatchEvent(new Event('visibilitychange'))`,
      );
    await look(true);
    await until(() => stub.viewerCount === 0, 'no listener');
    const requestCount = stub.requestCount('state');

    await look(false);
    await until(() => stub.viewerCount === 1, 'a listener again');
    expect(stub.requestCount('state')).toBe(requestCount + 1);
  });
});
