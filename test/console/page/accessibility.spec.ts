import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { describe, expect, it } from '@jest/globals';
import type { AxeResults } from 'axe-core';
import type { Page } from 'playwright-core';
import { healthy, deadLetters, failedRun, locks, degraded } from './sample-data.js';
import type { StubServer } from './stub-server.js';
import { useBrowser, visit } from './visit.js';

useBrowser();

const prepare = (stub: StubServer): void => {
  stub.locks = locks;
  stub.run = failedRun;
  stub.deadLetters = deadLetters;
  stub.runs = degraded.jobs?.flatMap((job) => [...job.runs].reverse()) ?? [];
};
const WIDE = { width: 1280, height: 900 };
const PHONE = { width: 360, height: 740 };

/** Returns the WCAG 2.2 AA violations. */
async function barriers(page: Page): Promise<string[]> {
  await page.evaluate(await readFile(createRequire(import.meta.url).resolve('axe-core'), 'utf8'));
  const { violations, passes } = await page.evaluate<AxeResults>(
    `axe.run({ runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'] })`,
  );
  expect(passes.map(({ id }) => id)).toContain('color-contrast');
  return violations.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html}\n${failureSummary}`),
  );
}

describe('The console', () => {
  it.each([
    ['by day', 'light', WIDE],
    ['by night', 'dark', WIDE],
    ['on a phone by day', 'light', PHONE],
    ['on a phone by night', 'dark', PHONE],
  ] as const)('has no accessibility violations %s', async (_when, colorScheme, viewport) => {
    const { page, stub } = await visit(degraded, {
      prepare,
      colorScheme,
      viewport,
      reducedMotion: 'reduce',
    });
    await page.getByRole('button', { name: 'Runs of Invoices.send' }).click();
    await page.getByText('connect ETIMEDOUT').first().waitFor();
    await page.getByText('seat:018').waitFor();
    await page.getByRole('button', { name: 'Dead letters of mail' }).click();
    await page.getByText('Mailbox full').waitFor();

    expect(await barriers(page)).toEqual([]);
    await page.getByRole('button', { name: 'Release…: seat:002' }).click();
    await page.getByRole('dialog').waitFor();
    expect(await barriers(page)).toEqual([]);

    await page.keyboard.press('Escape');
    stub.show({ ...degraded, stale: {} });
    await page
      .getByRole('link', { name: /^Failed/ })
      .first()
      .click();
    await page.getByText('Stack trace').waitFor();
    expect(await barriers(page)).toEqual([]);
  });

  it('follows the system colour scheme', async () => {
    const { page } = await visit(healthy);
    const ground = (): Promise<string> =>
      page.evaluate('getComputedStyle(document.documentElement).backgroundColor');

    await page.emulateMedia({ colorScheme: 'light' });
    expect(await ground()).toBe('rgb(248, 248, 246)');
    await page.emulateMedia({ colorScheme: 'dark' });
    expect(await ground()).toBe('rgb(20, 21, 24)');
  });

  it.each([320, 360, 600, 900, 1_280])('does not overflow a window of %i pixels', async (width) => {
    const { page } = await visit(degraded, { prepare, viewport: { width, height: 800 } });
    await page.getByText('seat:018').waitFor();
    await page.getByRole('button', { name: 'Runs of Invoices.send' }).click();
    await page.getByText('connect ETIMEDOUT').first().waitFor();

    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
  });

  it('is usable with only a keyboard', async () => {
    const { page, stub } = await visit(healthy, { prepare });
    await page.getByText('seat:018').waitFor();

    const focused = page.locator(':focus');
    const tabTo = async (name: string): Promise<void> => {
      for (let presses = 0; presses < 80; presses++) {
        await page.keyboard.press('Tab');
        if ((await focused.getAttribute('aria-label')) === name) return;
      }
      throw new Error(`The key Tab does not reach ${name}.`);
    };
    await tabTo('Runs of Stock.import');
    expect(await page.evaluate('getComputedStyle(document.activeElement).outlineStyle')).toBe('solid');
    await page.keyboard.press('Enter');
    await page.getByText('the last run goes on').first().waitFor();

    await tabTo('Release…: seat:002');
    await page.keyboard.press('Enter');
    // the safe choice comes first
    expect(await focused.innerText()).toBe('Dismiss');
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByText('It is done.').waitFor();
    expect(await focused.innerText()).toBe('Close');
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(await focused.getAttribute('aria-label')).toBe('Release…: seat:002');
    expect(stub.actions).toHaveLength(1);
  });

  it('respects prefers-reduced-motion', async () => {
    const { page } = await visit(healthy, { reducedMotion: 'reduce' });
    await page.getByRole('button', { name: 'Runs of Stock.import' }).waitFor();
    expect(await page.evaluate('document.getAnimations().length')).toBe(0);
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    expect(await page.evaluate('document.getAnimations().length')).toBeGreaterThan(0);
  });
});
