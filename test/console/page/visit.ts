import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect } from '@jest/globals';
import type { AxeResults } from 'axe-core';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { root, run } from '../../../scripts/run.mjs';
import { startBrowser } from '../../support/apps/browser.js';
import { closeLater } from '../../support/apps/http-app.js';
import type { Scene } from './sample-data.js';
import { StubServer } from './stub-server.js';

let browser: Browser;
let folder: string;
const browserErrors: string[] = [];

/** Browser errors that are expected when a test makes a request fail. */
const REFUSED = /Failed to load resource|^EventSource.s response has a MIME type/;

/** Builds the page once per spec file, and fails any test during which the browser reports an error. */
export function useBrowser(): void {
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'interlock-console-'));
    await run(process.execPath, [join(root, 'scripts/build/console-page.mjs'), folder]);
    browser = await startBrowser();
  });
  // the test's resources are closed by now, pages first
  afterEach(() => expect(browserErrors.splice(0)).toEqual([]));
  afterAll(async () => {
    await browser.close();
    await rm(folder, { recursive: true });
  });
}

interface VisitOptions extends BrowserContextOptions {
  /** Whether failed requests are expected. */
  readonly fails?: boolean;
  /** The view to open, such as `#jobs`. */
  readonly at?: string;
}

/** Opens the URL, and checks that the page makes no third-party requests. */
export async function visitUrl(
  url: string,
  { fails = false, at = '', ...options }: VisitOptions = {},
): Promise<Page> {
  const context = closeLater(await browser.newContext(options));
  const page = await context.newPage();
  page.on('console', (message) => {
    if (message.type() !== 'error' && message.type() !== 'warning') return;
    if (!fails || !REFUSED.test(message.text())) browserErrors.push(message.text());
  });
  page.on('pageerror', (error) => browserErrors.push(String(error)));
  page.on('request', (request) => {
    const address = request.url();
    if (!address.startsWith(url) && !address.startsWith('data:'))
      browserErrors.push(`It asks for ${address}`);
  });
  await page.goto(url + at);
  return page;
}

/** Opens the page against a stub server with the given state. */
export async function visit(
  state: Scene,
  options: VisitOptions & { readonly prepare?: (stub: StubServer) => void } = {},
): Promise<{ readonly page: Page; readonly stub: StubServer }> {
  const { prepare, ...others } = options;
  const stub = await StubServer.open(folder, state);
  closeLater({ close: () => stub[Symbol.asyncDispose]() });
  prepare?.(stub);
  return { stub, page: await visitUrl(stub.url, others) };
}

/** Moves an open page to another view. */
export async function go(page: Page, view: string): Promise<void> {
  await page.goto(new URL(view, page.url()).href);
}

/** Returns the WCAG 2.2 AA violations. */
export async function barriers(page: Page): Promise<string[]> {
  if (!(await page.evaluate(`'axe' in window`)))
    await page.evaluate(await readFile(createRequire(import.meta.url).resolve('axe-core'), 'utf8'));
  const { violations, passes } = await page.evaluate<AxeResults>(
    `axe.run({ runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'] })`,
  );
  expect(passes.map(({ id }) => id)).toContain('color-contrast');
  return violations.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html}\n${failureSummary}`),
  );
}
