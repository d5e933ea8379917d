/**
 * `npm run screenshots`: renders the console images in the docs from fixed data. Requires the font Inter (Debian:
 * fonts-inter).
 */
import { mkdir, mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import type { ConsoleState } from '../../../lib/console/state.js';
import { buildPage } from '../../../scripts/page.mjs';
import { root, script } from '../../../scripts/run.mjs';
import { startBrowser } from '../../support/apps/browser.js';
import { AT_MS, healthy, failedRun, locks, degraded } from './sample-data.js';
import { StubServer } from './stub-server.js';

const FOLDER = join(root, 'docs/images');
const LIMIT_BYTES = 150_000;
const PICTURES = 60;

/** The last minute of history, for the sparklines. */
function* lastMinute(state: ConsoleState): Generator<ConsoleState> {
  for (let second = 1; second < PICTURES; second++) {
    const wave = (place: number): number =>
      Math.sin(second / (4 + place)) * 0.3 + Math.sin(second * 1.7 + place) * 0.15;
    yield {
      ...state,
      servers: state.servers.map((server, place) =>
        server.latencyMs === undefined
          ? server
          : { ...server, latencyMs: server.latencyMs * (1.4 + 2 * wave(place)) },
      ),
      queues: (state.queues ?? []).map((queue, place) => ({
        ...queue,
        waiting: Math.round((queue.waiting * (0.3 + second / PICTURES + wave(place))) / 1.3),
      })),
    };
  }
  yield state;
}

interface Shot {
  readonly name: string;
  readonly state: ConsoleState;
  readonly options: BrowserContextOptions;
  readonly arrange?: (page: Page) => Promise<unknown>;
}

const SHOTS: readonly Shot[] = [
  {
    name: 'console',
    state: degraded,
    options: { viewport: { width: 1_200, height: 1_000 }, colorScheme: 'light' },
  },
  {
    name: 'console-night',
    state: healthy,
    options: { viewport: { width: 1_200, height: 1_000 }, colorScheme: 'dark' },
  },
  {
    name: 'console-locks',
    state: healthy,
    options: { viewport: { width: 1_200, height: 640 }, colorScheme: 'light' },
    arrange: (page) => page.evaluate(`document.getElementById('locks').scrollIntoView()`),
  },
  {
    name: 'console-run',
    state: degraded,
    options: { viewport: { width: 1_200, height: 860 }, colorScheme: 'light' },
    arrange: async (page) => {
      await page.goto(`${page.url()}#run=${encodeURIComponent(failedRun.id)}`);
      await page.getByText('Stack trace').waitFor();
    },
  },
  {
    name: 'console-phone',
    state: degraded,
    options: { viewport: { width: 390, height: 844 }, deviceScaleFactor: 1.5, colorScheme: 'light' },
  },
];

async function take(
  browser: Browser,
  folder: string,
  { name, state, options, arrange }: Shot,
): Promise<void> {
  await using stub = await StubServer.open(folder, state);
  stub.locks = locks;
  stub.run = failedRun;
  const context = await browser.newContext({ ...options, reducedMotion: 'reduce' });
  const page = await context.newPage();
  await page.clock.setFixedTime(AT_MS);
  await page.goto(stub.url);
  await page.getByText('live', { exact: true }).waitFor();
  for (const past of lastMinute(state)) stub.show(past);
  await page.getByText('seat:001').waitFor();
  await page.waitForFunction(
    `document.querySelector('.trail path')?.getAttribute('d').split('L').length >= 60`,
  );
  await arrange?.(page);
  const path = join(FOLDER, `${name}.png`);
  await page.screenshot({ path });
  await context.close();
  const { size } = await stat(path);
  if (size > LIMIT_BYTES) throw new Error(`${name}.png has ${size} bytes, and may have ${LIMIT_BYTES}.`);
  console.log(`docs/images/${name}.png  ${Math.round(size / 1_000)} KB`);
}

await script(async () => {
  const folder = await mkdtemp(join(tmpdir(), 'interlock-console-'));
  await mkdir(FOLDER, { recursive: true });
  await buildPage(folder);
  const browser = await startBrowser();
  try {
    for (const shot of SHOTS) await take(browser, folder, shot);
  } finally {
    await browser.close();
    await rm(folder, { recursive: true });
  }
});
