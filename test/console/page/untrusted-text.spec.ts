import { describe, expect, it } from '@jest/globals';
import type { ConsoleState, LockRow } from '../../../lib/console/state.js';
import { healthy, locks, degraded } from './sample-data.js';
import { useBrowser, visit } from './visit.js';

useBrowser();

const HOSTILE = '<img src=x onerror=alert(1)>';
/** Fields that control rendering and are not displayed. */
const CONTROL_FIELDS = new Set(['outcome', 'cause']);

/** Replaces every displayed string with the text, numbered to keep it unique. */
function hostile<T>(value: T, name = '', count = { texts: 0 }): T {
  if (typeof value === 'string' && !CONTROL_FIELDS.has(name)) return `${HOSTILE}${count.texts++}` as T;
  if (Array.isArray(value)) return value.map((one: unknown) => hostile(one, name, count)) as T;
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value as Record<string, unknown>).map(([key, one]) => [
    key,
    hostile(one, key, count),
  ]);
  return Object.fromEntries(entries) as T;
}

/** Collects the displayed strings of the state. */
function shownTexts({
  title,
  servers,
  replicas,
  missed,
  jobs,
  leaders,
  shards,
  queues,
  problems,
}: ConsoleState) {
  return {
    title,
    problems,
    servers: servers.flatMap(({ node, role, version, error }) => [node, role, version, error]),
    replicas: replicas?.flatMap(({ replica, version }) => [replica, version]),
    missed: missed?.flatMap(({ job, error }) => [job, error]),
    jobs: jobs?.flatMap(({ job, pattern, timeZone, pausedBy }) => [job, pattern, timeZone, pausedBy]),
    leaders: leaders?.flatMap(({ group, leader, fence }) => [group, leader, fence]),
    shards: shards?.flatMap(({ group, replicas: owners }) => [group, ...owners]),
    queues: queues?.map(({ queue }) => queue),
  };
}

describe('untrusted text', () => {
  it('is escaped in every field', async () => {
    const state = hostile({ ...degraded, problems: ['something'] });
    const rows: readonly LockRow[] = hostile(locks.slice(0, 4));
    const [job] = state.jobs ?? [];
    const runs = (job?.runs ?? []).map((run) => ({ ...run, job: job?.job ?? '', error: `${HOSTILE}error` }));
    const { page, stub } = await visit(state, {
      prepare: (it) => {
        it.locks = rows;
        it.runs = runs;
      },
    });
    await page.getByRole('button', { name: `Runs of ${job?.job}` }).click();
    await page.getByText(`${HOSTILE}error`).first().waitFor();

    const text = await page.evaluate<string>('document.body.textContent');
    for (const [part, texts] of Object.entries(shownTexts(state)))
      for (const one of [texts ?? []].flat())
        if (one) expect([part, one, text.includes(one)]).toEqual([part, one, true]);
    for (const { key, holders } of rows)
      for (const one of [key, ...holders.map(({ replica }) => replica)]) expect(text).toContain(one);

    stub.answer = { done: true, says: `${HOSTILE}answer` };
    await page.getByRole('button', { name: `Release…: ${rows[0]?.key}`, exact: true }).click();
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByText(`${HOSTILE}answer`).waitFor();

    expect(await page.locator('img').count()).toBe(0);
    expect(await page.title()).toContain(HOSTILE);
  });

  it('is truncated when long, and expands on demand', async () => {
    const job = `Import.${'x'.repeat(300)}.last`;
    const [first] = healthy.jobs ?? [];
    const { page } = await visit({ ...healthy, jobs: first ? [{ ...first, job }] : [] });

    const cut = page.getByRole('region', { name: 'Jobs' }).getByTitle('Show full text');
    expect(await cut.innerText()).toMatch(/^Import\.x+…x+\.last$/);
    expect((await cut.innerText()).length).toBeLessThan(80);
    await cut.click();
    await page.getByText(job, { exact: true }).waitFor();
  });
});
