/**
 * `npm run screenshots`: renders the console images in the docs from fixed data. With a folder as its argument, it
 * renders every view there instead, at desktop and phone widths. Requires the font Inter (Debian: fonts-inter).
 * The package ships these images and has a size limit, so compress them with `zopflipng` afterwards.
 */
import { mkdir, mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, BrowserContextOptions } from 'playwright-core';
import { buildPage } from '../../../scripts/build/console-page.mjs';
import { root, script } from '../../../scripts/run.mjs';
import { startBrowser } from '../../support/apps/browser.js';
import { AT_MS, blocked, blockedLocks, degraded, heldLocks, holding, type Scene } from './sample-data.js';
import { StubServer } from './stub-server.js';
import { show, VIEWS, type SampleView } from './sample-views.js';

const LIMIT_BYTES = 150_000;
const HISTORY_LENGTH = 30;

/** The latencies before the given state, for the sparklines. */
function* historyOf(state: Scene): Generator<Scene> {
  for (let step = 1; step < HISTORY_LENGTH; step++) {
    const factor = (place: number): number =>
      1.4 + Math.sin(step / (2 + place)) * 0.6 + Math.sin(step * 1.7 + place) * 0.3;
    yield {
      ...state,
      servers: state.servers.map((server, place) =>
        server.latencyMs === undefined ? server : { ...server, latencyMs: server.latencyMs * factor(place) },
      ),
    };
  }
  yield state;
}

type Shot = readonly [name: string, view: SampleView, options: BrowserContextOptions, scene?: Scene];

const desktop = (height: number): BrowserContextOptions => ({ viewport: { width: 1_200, height } });
const phone = (height: number): BrowserContextOptions => ({ viewport: { width: 390, height } });

const DOC_SHOTS: readonly Shot[] = [
  ['console', VIEWS.overview, desktop(1_000)],
  ['console-stuck', { at: '#overview', text: '1 stuck lock' }, desktop(770), blocked],
  ['console-locks', { at: '#locks', text: 'Most contended' }, desktop(740), blocked],
  ['console-holders', { at: '#locks', text: 'BookingService.book' }, desktop(490), holding],
  ['console-jobs', VIEWS.jobs, desktop(860)],
  ['console-job', VIEWS.job, desktop(1_120)],
  ['console-schedule', VIEWS.schedule, desktop(640)],
  ['console-run', VIEWS.run, desktop(820)],
  ['console-queues', VIEWS.queues, { ...desktop(520), colorScheme: 'dark' }],
  ['console-phone', VIEWS.overview, phone(844)],
];

const ALL_SHOTS = Object.entries(VIEWS).flatMap(([name, view]): Shot[] => [
  [`${name}-desktop`, view, desktop(1_100)],
  [`${name}-phone`, view, phone(1_400)],
]);

async function take(browser: Browser, built: string, path: string, shot: Shot): Promise<void> {
  const [, view, options, scene = degraded] = shot;
  await using stub = await StubServer.open(built, scene);
  if (scene === blocked) stub.locks = blockedLocks;
  if (scene === holding) stub.locks = heldLocks;
  await using context = await browser.newContext({ timezoneId: 'UTC', reducedMotion: 'reduce', ...options });
  const page = await context.newPage();
  await page.clock.setFixedTime(AT_MS);
  await page.goto(stub.url);
  await page.locator('svg.trail').first().waitFor({ state: 'attached' });
  for (const past of historyOf(scene)) stub.show(past);
  await page.waitForFunction(
    `document.querySelector('.trail path').getAttribute('d').split('L').length >= ${HISTORY_LENGTH}`,
  );
  await show(page, view);
  await page.screenshot({ path });
}

await script(async () => {
  const [target] = process.argv.slice(2);
  const folder = target ?? join(root, 'docs/images');
  const built = await mkdtemp(join(tmpdir(), 'interlock-console-'));
  await mkdir(folder, { recursive: true });
  await buildPage(built);
  const browser = await startBrowser();
  try {
    for (const shot of target === undefined ? DOC_SHOTS : ALL_SHOTS) {
      const path = join(folder, `${shot[0]}.png`);
      await take(browser, built, path, shot);
      const { size } = await stat(path);
      if (target === undefined && size > LIMIT_BYTES)
        throw new Error(`${path} has ${size} bytes, and may have ${LIMIT_BYTES}.`);
      console.log(`${path}  ${Math.round(size / 1_000)} KB`);
    }
  } finally {
    await browser.close();
    await rm(built, { recursive: true });
  }
});
