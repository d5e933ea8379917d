import { describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { until } from '../../support/until.js';
import { AT_MS, blocked, blockedLocks, healthy, locks, degraded } from './sample-data.js';
import { barriers, go, useBrowser, visit } from './visit.js';

useBrowser();

const part = (page: Page, name: string) => page.getByRole('region', { name, exact: true });
const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
/** Returns the visible text as one line, once it contains `awaited`. */
const textOf = async (page: Page, name: string, awaited = ''): Promise<string> =>
  (await part(page, name).filter({ hasText: awaited }).innerText()).replaceAll(/\s+/g, ' ');

describe('the overview', () => {
  it('has the worst state as its headline, and lists all other warnings, until they are resolved', async () => {
    const { page, stub } = await visit(degraded);

    expect(await textOf(page, '2 failed jobs')).toContain('Invoices.send 41 min ago retrying Could not send');
    expect(await page.locator('.concerns li > span > a').allInnerTexts()).toEqual([
      '1 missed run',
      '1 election without a leader',
      '2 shards without an owner',
      '1 queue without a consumer',
      '1 server down',
      '1 growing queue',
      '37 dead letters',
      '1 instance without a heartbeat',
    ]);
    expect(await page.title()).toBe('(9) shop · production');
    expect(await textOf(page, 'Jobs')).toContain('36 jobs, 1 run in progress 2 failed 1 missed');
    expect(await textOf(page, 'Locks')).toContain('62 in use 2 contended');

    stub.show(healthy);
    await page.getByRole('heading', { name: 'No problems.' }).waitFor();
    expect(await page.title()).toBe('shop · production');
  });

  it('links each warning to its item', async () => {
    const { page } = await visit(degraded);
    const targets = [
      'No instance ran it.',
      'no leader',
      'unassigned',
      'oldest waiting for 5 h',
      'ECONNREFUSED',
      '88304',
      'Mailbox full',
      'last heartbeat',
    ];
    for (const [nth, text] of targets.entries()) {
      await page.locator('.examples a').nth(nth).click();
      await page.locator('.view').getByText(text).first().waitFor();
      await page.goBack();
    }
    await link(page, '1 missed run').click();
    await page.locator('.jobs').getByRole('link', { name: 'Reports.nightly' }).waitFor();
    expect(await page.locator('.jobs > li').count()).toBe(1);
  });

  it('does not reassure while data is stale, incomplete or unreadable', async () => {
    const { page, stub } = await visit({ ...healthy, stale: { sinceMs: AT_MS - 180_000 } });
    const headlines = () => page.locator('.calm h2, .banner h2').allInnerTexts();
    expect(await textOf(page, 'This data is stale')).toContain('Last updated 3 min ago.');
    expect(await headlines()).toEqual(['This data is stale']);
    expect(await page.getByText('live', { exact: true }).count()).toBe(0);
    await go(page, '#jobs');
    expect(await page.getByRole('button', { name: 'Run…: Carts.sweep' }).isDisabled()).toBe(true);
    await page.goBack();

    stub.show({ ...healthy, isCounting: true });
    await page.getByRole('heading', { name: 'Still counting.' }).waitFor();
    stub.show({ ...healthy, problems: ['The queues could not be read.'] });
    await page.getByText('The queues could not be read.').waitFor();
    expect(await headlines()).toEqual(['1 warning']);
    await part(page, 'Jobs').waitFor();
  });

  it('names a prefix without data instead of reassuring', async () => {
    const { page } = await visit({ ...healthy, emptyPrefix: 'shpo' });

    expect(await textOf(page, 'No data under the prefix “shpo”')).toContain('--prefix');
    expect(await page.getByText('No problems.').count()).toBe(0);
  });

  it('shows server health', async () => {
    const { page } = await visit(degraded);

    const servers = await textOf(page, 'Servers');
    expect(servers).toContain('2 of 3 up');
    expect(servers).toContain('up redis-0:6379 master · Redis 7.2.4 · 21 connections 0.4 ms');
    expect(servers).toContain('down redis-2:6379 replica connect ECONNREFUSED 10.2.0.14:6379');
  });

  it('hides unused features', async () => {
    const { atMs, title, write, servers, locks: sums, problems, alerts } = healthy;
    const instanceTotals = { alive: 0, lost: 0, versions: 0, names: [] };
    const { page } = await visit({
      atMs,
      title,
      write,
      servers,
      locks: sums,
      problems,
      alerts,
      instanceTotals,
    });

    await part(page, 'Servers').waitFor();
    expect(await page.getByRole('heading', { level: 2 }).allInnerTexts()).toEqual([
      'No problems.',
      'Locks',
      'Servers',
    ]);
    expect(await page.locator('.tabs a').allInnerTexts()).toEqual(['Overview', 'Locks', 'Instances']);
  });
});

describe('the address', () => {
  it('keeps the search, filter and page through a reload and the back button', async () => {
    const { page } = await visit(degraded);
    await page.getByRole('navigation', { name: 'Views' }).getByText('Jobs').click();
    await page.getByRole('searchbox').pressSequentially('report:1');
    await page.getByText('30 found').waitFor();
    await link(page, 'scheduled').click();
    await link(page, 'Next').click();
    await link(page, 'report:1029').click();
    await page.getByText('Next ticks').waitFor();
    expect(await page.title()).toBe('(9) report:1029 · shop · production');

    await page.goBack();
    await page.reload();
    await page.getByText('21–30 of 30').waitFor();
    expect(new URL(page.url()).hash).toBe('#jobs?search=report%3A1&condition=scheduled&offset=20');
    expect(await page.getByRole('searchbox').inputValue()).toBe('report:1');
    // typing has added no entries
    await page.evaluate('history.go(-3)');
    await page.getByRole('heading', { name: '2 failed jobs' }).waitFor();
  });

  it('opens the view or section that a link names, and falls back to the overview', async () => {
    const { page } = await visit(degraded, {
      viewport: { width: 1_000, height: 400 },
      reducedMotion: 'reduce',
    });
    for (const [hash, heading] of [
      ['#jobs', 'Jobs'],
      ['#instances', 'Instances'],
      ['#leaders', 'Leaders'],
      ['#queues', 'Queues'],
      ['#shards', 'Shards'],
      ['#locks', 'Locks'],
      ['#servers', 'Servers'],
      ['#run=Invoices.send%402026', 'Invoices.send'],
      ['#nonsense=%', '2 failed jobs'],
    ] as const) {
      await go(page, hash);
      await until(async () => {
        const box = await page.getByRole('heading', { name: heading, exact: true }).boundingBox();
        return box !== null && box.y >= 0 && box.y < 400;
      }, `${heading} is in view`);
    }
  });
});

describe('the job views', () => {
  it('list jobs with a readable schedule, next tick and run outcomes', async () => {
    const { page } = await visit(degraded, { at: '#jobs' });

    const jobs = await textOf(page, 'Jobs', 'Reports.nightly');
    expect(jobs).toContain('Reports.nightly missed At 04:00, Europe/Berlin No instance ran it. in 17 h');
    expect(jobs).toContain('Newsletter.weekly paused by anna At 09:00, only on Monday, Europe/Berlin');
    expect(await page.getByRole('img', { name: 'The last 20 runs: Succeeded 17, Failed 3' }).count()).toBe(1);
    expect(await page.getByRole('img', { name: /Succeeded 17, Skipped 2, Running 1/ }).count()).toBe(1);
  });

  it('show the last run below its heading, or with a label on a phone', async () => {
    const { page } = await visit(degraded, { at: '#jobs?search=Invoices.send' });
    const [heading, cell] = [page.locator('.headings').getByText('Last run'), page.locator('.jobs .last')];

    expect(await cell.innerText()).toMatch(/^4\d min ago$/);
    expect((await cell.boundingBox())?.x).toBe((await heading.boundingBox())?.x);

    await page.setViewportSize({ width: 390, height: 844 });
    expect(await heading.isVisible()).toBe(false);
    expect((await cell.locator('time').boundingBox())!.x).toBeGreaterThan((await cell.boundingBox())!.x);
  });

  it('show the schedule of a job in its own zone, its override, payload and runs', async () => {
    const { page } = await visit(degraded, { at: '#job=report:417', timezoneId: 'UTC' });

    const schedule = await textOf(page, 'Schedule');
    expect(schedule).toMatch(/At 09:30 .*overridden ?by anna\. Original: At 08:00, only on Monday/);
    expect(schedule).toMatch(/Next ticks Tue,? 3 Mar 2026, 09:30:00 CET in 22 h/);
    await part(page, 'Payload').getByText('{"customer":417,"format":"pdf"}').waitFor();
    await part(page, 'History')
      .getByRole('img', { name: 'The last 40 runs: Succeeded 36, Failed 3' })
      .waitFor();
    expect(await textOf(page, 'Runs')).toContain('Failed 1 h ago 2 Mar 2026, 08:30:00 UTC 10 s A shop-');
  });

  it('describe an interval without rounding, and a one-off time', async () => {
    const patterns = ['every 90000 ms', 'every 172800000 ms', '2030-01-31T09:00:00.000Z'];
    const jobs = patterns.map((pattern, nth) => ({ ...healthy.jobs![nth]!, pattern }));
    const { page } = await visit({ ...healthy, jobs }, { at: '#jobs', timezoneId: 'UTC' });
    expect(await textOf(page, 'Jobs', 'Every')).toMatch(
      /Every 90 s .* Every 2 days .* Once, on 31 Jan 2030, 09:00:00/,
    );
  });
});

describe('the instances view', () => {
  it('shows versions and uptimes, leaders without their raw term, and shard owners', async () => {
    const { page } = await visit(degraded, { at: '#instances' });

    const leaders = await textOf(page, 'Leaders');
    expect(leaders).toContain('prices 2 on standby B shop-7d9f8-qm8vt:1 for 3 days Change');
    expect(leaders).toContain('exchange-rates 2 on standby no leader');
    const replicas = await textOf(page, 'Instances');
    expect(replicas).toContain('3 alive, 2 versions');
    expect(replicas).toContain('A shop-7d9f8-k2x4p:1 4.12.0 up for 3 days');
    expect(replicas).toContain('C shop-7d9f8-zz1cd:1 4.13.0 up for 4 min');
    expect(replicas).toMatch(/D shop-5b6c4-h7rrw:1 4\.12\.0 last heartbeat \d+ s ago/);
    const shards = await textOf(page, 'Shards');
    expect(shards).toContain('A A A A A A A A B B B B B B B B C C C C C C – –');
    expect(shards).toContain('unassigned 2 shards A shop-7d9f8-k2x4p:1 8 shards');
  });
});

describe('the queue list', () => {
  it.each([360, 1_280])('keeps large counts apart at %i pixels', async (width) => {
    const { page } = await visit(degraded, { at: '#queues', viewport: { width, height: 800 } });

    const queues = await textOf(page, 'Queues', 'photos');
    expect(queues).toContain(
      'mail growing oldest waiting for 26 min 4,210 waiting 4 in flight 18 delayed 37 dead',
    );
    expect(queues).toContain('photos paused oldest waiting for 3 h');
    const overflows = `[...document.querySelectorAll('.measure b')].filter((b) => b.scrollWidth > b.clientWidth).length`;
    expect(await page.evaluate(overflows)).toBe(0);
  });

  it('updates relative times, with the exact time as a tooltip', async () => {
    const { page } = await visit(healthy, { at: '#queues' });

    const since = part(page, 'Queues').locator('time').first();
    const first = Number.parseInt(await since.innerText(), 10);
    await until(async () => Number.parseInt(await since.innerText(), 10) > first, 'a later second');
    expect(await since.getAttribute('title')).toBe('2 Mar 2026, 09:41:12 UTC');
  });
});

it('counts the paused queues in the overview, and links to them', async () => {
  const { page } = await visit({ ...healthy, queueTotals: { ...healthy.queueTotals!, pausedCount: 2 } });
  await page.getByRole('link', { name: '2 paused queues' }).click();
  expect(page.url()).toContain('#queues?condition=paused');
});

describe('the lock list', () => {
  it('shows holders, hold times and waiters in order, and calls the waiters of an election standbys', async () => {
    const election = { ...locks[3]!, key: 'leader:prices', waiting: 2 };
    const { page } = await visit(healthy, {
      at: '#locks',
      prepare: (stub) => (stub.locks = [election, ...locks]),
    });

    const text = await textOf(page, 'Locks', 'seat:002');
    expect(text).toMatch(
      /seat:002 C shop-7d9f8-zz1cd:1 for \d+ s Release… 9 waiters B shop-7d9f8-qm8vt:1 C shop-\S+ A shop-.* \+3/,
    );
    expect(text).toMatch(/leader:prices C \S+ for \d+ s Release… 2 on standby/);
    expect(text).toContain('62 in use, 2 contended');
  });

  it('names the holding method, what it waits for and its trace, and no expiry for a lease that renews', async () => {
    const [first] = locks[0]!.holders;
    const fixed = { ...locks[0]!, holders: [{ ...first!, site: 'Mailer.send', renews: false }] };
    const { page } = await visit(blocked, {
      at: '#locks',
      prepare: (stub) => (stub.locks = [...blockedLocks, fixed]),
    });
    await page.getByText('Most contended').waitFor();
    const text = await textOf(page, 'Locks', 'inventory:42');
    expect(text).toMatch(
      /account:17 deadlock TransferService.transfer A \S+ for \d+ s, renews waits for account:52/,
    );
    expect(text).toMatch(
      /inventory:42 stuck CheckoutService.reserve .* trace 4bf92f\w+ Release… 100 waiters/,
    );
    expect(text.match(/expires in/g)).toHaveLength(1);
    expect(text).toContain('inventory:42 1,840 1,712 9.8 s 10 s');
    expect(await barriers(page)).toEqual([]);
    await go(page, '#overview');
    await page.getByRole('region', { name: '1 stuck lock' }).getByText('CheckoutService.reserve').waitFor();
    expect(await barriers(page)).toEqual([]);
  });

  it('shows the age of an old count', async () => {
    const { page } = await visit(
      { ...healthy, locks: { count: 100_000, waitedFor: 0, ageMs: 180_000 } },
      { at: '#locks' },
    );

    await page.getByText('100,000 in use, counted 3 min ago').waitFor();
  });

  it('pages, and searches from the first page', async () => {
    const { page } = await visit(healthy, { at: '#locks' });

    await link(page, 'Next').click();
    await page.getByText('seat:060').waitFor();
    expect(await page.getByText('seat:018').count()).toBe(0);
    await link(page, 'Previous').click();
    await page.getByText('seat:018').waitFor();
    await page.goBack();

    await page.getByRole('searchbox', { name: 'Search locks by key' }).fill('invoice:*');
    await page.getByText('1 found').waitFor();
    expect(await page.getByRole('button', { name: /^Release/ }).count()).toBe(1);
    await page.getByRole('searchbox').fill('nothing');
    await page.getByText('No locks match.').waitFor();
  });

  it('aligns the buttons of sole and shared holders, and fits a renewed holder into two lines', async () => {
    const holder = {
      ...blockedLocks[0]!.holders[0]!,
      replica: 'checkout-api-7d9f8c6b5d-k2x4p:1',
      waitsFor: [],
    };
    const { page } = await visit(healthy, {
      at: '#locks',
      viewport: { width: 1_200, height: 800 },
      prepare: (stub) => (stub.locks = [{ ...locks[0]!, holders: [holder] }, locks[1]!]),
    });
    await page.getByText('2 of 4 permits').waitFor();
    const buttons = await page.getByRole('button', { name: /^Release/ }).all();
    const lefts = await Promise.all(buttons.map(async (button) => (await button.boundingBox())?.x));

    expect(lefts).toEqual([lefts[0], lefts[0], lefts[0]]);
    expect((await page.locator('.holder').first().boundingBox())?.height).toBeLessThan(55);
  });

  it('drops a released lock by itself', async () => {
    const { page, stub } = await visit(healthy, { at: '#locks' });
    await page.getByText('seat:018').waitFor();

    stub.locks = locks.filter(({ key }) => key !== 'seat:018');
    await page.getByText('seat:018').waitFor({ state: 'detached' });
  });
});
