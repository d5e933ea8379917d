/**
 * Builds the documentation site, and fails on a dead link, an invalid diagram, an undocumented export or a search
 * that misses its page.
 * Usage: `node site/build.mjs [--serve [--port 4173]]`.
 */
import { rm } from 'node:fs/promises';
import { parseArgs } from 'node:util';
import { build } from 'vitepress';
import { script } from '../scripts/run.mjs';
import { writeApiReference } from './api/reference.mjs';
import { deadLinksIn } from './dead-links.mjs';
import { OUTPUT, PAGES, SITE } from './folders.mjs';
import { writePages } from './pages.mjs';
import { checkSearch } from './search/check.mjs';
import { serve } from './serve.mjs';

await script(async () => {
  const { values } = parseArgs({
    options: { serve: { type: 'boolean' }, port: { type: 'string', default: '4173' } },
  });
  console.log('Building the documentation, which takes about a minute …');
  await rm(PAGES, { recursive: true, force: true });
  const problems = await writePages();
  const api = await writeApiReference();
  await build(SITE);
  problems.push(...api.problems, ...(await deadLinksIn(OUTPUT)), ...(await checkSearch(api.names)));
  // A reader is better served by a site with a dead link than by none.
  if (values.serve) await serve(OUTPUT, Number(values.port));
  if (problems.length > 0) throw new Error(`The documentation has problems:\n${problems.join('\n')}`);
});
