import type { Browser } from 'playwright-core';
import { chromium } from 'playwright-core';
import { CHROMIUM_ADVICE, findChromium } from '../../../scripts/servers.mjs';

/** Debian's Chromium, which reaches nothing but this machine. */
export function startBrowser(): Promise<Browser> {
  const executablePath = findChromium();
  if (!executablePath) throw new Error(CHROMIUM_ADVICE);
  return chromium.launch({
    executablePath,
    // it cannot have its sandbox as root, and sees only pages of ours
    args: ['--no-sandbox', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });
}
