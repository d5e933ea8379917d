import { describe, expect, it } from '@jest/globals';
import { healthy, degraded } from './sample-data.js';
import { show, VIEWS } from './sample-views.js';
import { barriers, useBrowser, visit } from './visit.js';

useBrowser();

const WIDE = { width: 1280, height: 900 };
const PHONE = { width: 360, height: 740 };

describe('The console', () => {
  it.each([
    ['by day', 'light', WIDE],
    ['by night', 'dark', WIDE],
    ['on a phone by day', 'light', PHONE],
    ['on a phone by night', 'dark', PHONE],
  ] as const)('has no accessibility violations %s', async (_when, colorScheme, viewport) => {
    const { page, stub } = await visit(degraded, { colorScheme, viewport, reducedMotion: 'reduce' });
    for (const [name, view] of Object.entries(VIEWS)) {
      await show(page, view);
      expect([name, await barriers(page)]).toEqual([name, []]);
    }
    await page.getByRole('button', { name: 'Change…: prices' }).click();
    await page.getByRole('dialog').waitFor();
    expect(await barriers(page)).toEqual([]);

    stub.show({ ...degraded, stale: { sinceMs: degraded.atMs - 180_000 } });
    await show(page, VIEWS.overview);
    await page.getByText('This data is stale').waitFor();
    expect(await barriers(page)).toEqual([]);

    stub.show({ ...degraded, stale: {} });
    await page.getByText('The lock server could not be read').waitFor();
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
    const { page } = await visit(degraded, { viewport: { width, height: 800 } });
    for (const [name, view] of Object.entries(VIEWS)) {
      await show(page, view);
      expect([name, await page.evaluate('document.documentElement.scrollWidth')]).toEqual([name, width]);
    }
  });

  it('is usable with only a keyboard', async () => {
    const { page, stub } = await visit(healthy);
    await page.getByText('No problems.').waitFor();

    const focused = page.locator(':focus');
    const tabTo = async (name: string): Promise<void> => {
      for (let presses = 0; presses < 80; presses++) {
        await page.keyboard.press('Tab');
        if (((await focused.getAttribute('aria-label')) ?? (await focused.innerText())) === name) return;
      }
      throw new Error(`The key Tab does not reach ${name}.`);
    };
    await tabTo('Locks');
    expect(await page.evaluate('getComputedStyle(document.activeElement).outlineStyle')).toBe('solid');
    await page.keyboard.press('Enter');
    await page.getByText('seat:018').waitFor();

    await tabTo('Release…: seat:002');
    await page.keyboard.press('Enter');
    // the safe choice comes first
    await page.locator(':focus', { hasText: 'Dismiss' }).waitFor();
    await page.keyboard.press('Tab');
    await page.keyboard.press('Enter');
    await page.getByText('It is done.').waitFor();
    await page.locator(':focus', { hasText: 'Close' }).waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(await focused.getAttribute('aria-label')).toBe('Release…: seat:002');
    expect(stub.actions).toHaveLength(1);
  });

  it('respects prefers-reduced-motion', async () => {
    const { page } = await visit(healthy, { at: '#jobs', reducedMotion: 'reduce' });
    await page.getByText('Stock.import').waitFor();
    expect(await page.evaluate('document.getAnimations().length')).toBe(0);
    await page.emulateMedia({ reducedMotion: 'no-preference' });
    expect(await page.evaluate('document.getAnimations().length')).toBeGreaterThan(0);
  });
});
