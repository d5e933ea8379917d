import { describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { degraded, failedReport, healthy } from './sample-data.js';
import { go, useBrowser, visit } from './visit.js';

useBrowser();

const HOSTILE = '<img src=x>';
/** Fields that control rendering and are not displayed. */
const CONTROL_FIELDS = new Set(['outcome', 'cause', 'kind', 'conditions', 'activity', 'history']);

/** Replaces every displayed string with the text, numbered to keep it unique. */
function hostile<T>(value: T, name = '', count = { texts: 0 }): T {
  if (typeof value === 'string' && !CONTROL_FIELDS.has(name)) return `${HOSTILE}${count.texts++};` as T;
  if (Array.isArray(value)) return value.map((one: unknown) => hostile(one, name, count)) as T;
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value as Record<string, unknown>).map(([key, one]) => [
    key,
    hostile(one, key, count),
  ]);
  return Object.fromEntries(entries) as T;
}

/** Waits until the view shows each text literally. */
async function expectLiterally(
  page: Page,
  view: string,
  texts: readonly (string | null | undefined)[],
): Promise<void> {
  await go(page, view);
  for (const text of texts) if (text) await page.getByText(text).first().waitFor({ state: 'attached' });
  expect(await page.locator('img').count()).toBe(0);
}

describe('untrusted text', () => {
  it('is escaped in every view', async () => {
    const scene = hostile({ ...degraded, jobs: degraded.jobs?.slice(0, 5) ?? [], problems: ['something'] });
    const { alerts, servers, jobs, queues = [], replicas = [], leaders = [], shards = [] } = scene;
    const { page, stub } = await visit(scene, {
      prepare: (it) => {
        const { locks, run, deadLetters, messages, handlers, payload } = it;
        Object.assign(
          it,
          hostile({ locks: locks.slice(0, 4), run, deadLetters, messages, handlers, payload }),
        );
      },
    });
    const [job, queue] = [jobs[1]!, `#queue=${encodeURIComponent(queues[0]!.queue)}`];
    await expectLiterally(page, '#overview', [
      scene.title,
      ...scene.problems,
      ...alerts.flatMap(({ items }) => items.flatMap(({ name, detail }) => [name, detail])),
      ...servers.flatMap(({ node, role, version, error }) => [node, role, version, error]),
    ]);
    await expectLiterally(
      page,
      '#jobs',
      jobs.flatMap((row) => [row.job, row.pattern, row.timeZone, row.pausedBy, row.error]),
    );
    await expectLiterally(page, `#job=${encodeURIComponent(job.job)}`, [
      stub.payload,
      job.handler,
      job.zone,
      job.override?.by,
      job.override?.original?.pattern,
      job.problem?.error,
      ...job.runs.rows.map(({ error }) => error),
    ]);
    await expectLiterally(page, '#run=1', [
      stub.run.job,
      stub.run.error,
      stub.run.stack,
      stub.run.log[0]?.message,
    ]);
    await expectLiterally(
      page,
      '#queues',
      queues.map((row) => row.queue),
    );
    await expectLiterally(
      page,
      queue,
      stub.messages.flatMap(({ id, key, data }) => [id, key, data]),
    );
    await expectLiterally(
      page,
      `${queue}?state=dead`,
      stub.deadLetters.flatMap(({ reason, error, data }) => [reason, error, data]),
    );
    await expectLiterally(page, '#instances', [
      ...replicas.flatMap(({ replica, version }) => [replica, version]),
      ...leaders.flatMap(({ group, leader }) => [group, leader]),
      ...shards.flatMap(({ group, replicas: owners }) => [group, ...owners]),
    ]);
    await expectLiterally(
      page,
      '#locks',
      stub.locks.flatMap(({ key, holders }) => [key, ...holders.map(({ replica }) => replica)]),
    );

    stub.answer = { done: true, says: `${HOSTILE}answer`, failures: [`${HOSTILE}failure`] };
    await page.getByRole('button', { name: `Release…: ${stub.locks[0]?.key}`, exact: true }).click();
    await page.getByRole('button', { name: 'Release lock' }).click();
    await expectLiterally(page, '#locks', [`${HOSTILE}answer`, `${HOSTILE}failure`]);
    expect(await page.title()).toContain(HOSTILE);
  });

  it('shows control characters, so that an override cannot reverse it', async () => {
    const job = 'report:\u202Egpj.exe';
    const { page, stub } = await visit({ ...healthy, jobs: [{ ...failedReport, job }] }, { at: '#jobs' });
    stub.payload = '{"to":"\u202Emoc.elpmaxe"}';
    await page.getByRole('link', { name: 'report:\\u202egpj.exe' }).click();
    await page.getByText('{"to":"\\u202emoc.elpmaxe"}').waitFor();

    expect(page.url()).toContain(encodeURIComponent(job));
    expect(await page.content()).not.toContain('\u202E');
  });

  it('is truncated when long, survives in a link, and expands on demand', async () => {
    const job = `Import ?a=1&b+c#%.${'x'.repeat(300)}.last`;
    const { page } = await visit({ ...healthy, jobs: [{ ...failedReport, job }] }, { at: '#jobs' });

    const link = page.getByRole('link', { name: /^Import/ });
    expect(await link.innerText()).toMatch(/x+…x+\.last$/);
    expect((await link.innerText()).length).toBeLessThan(80);
    await link.click();
    await page.getByText('Next ticks').waitFor();
    await page.getByTitle('Show full text').click();
    await page.getByText(job, { exact: true }).waitFor();
  });
});
