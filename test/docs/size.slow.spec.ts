/** Keeps the manual short: an addition has to replace something. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { isForContributors, pages, sectionOf, textOf } from './pages.js';

const FRONT_PAGE = 'docs/README.md';
const TOLERANCE = 0.03;

const pagesToRead = [...sectionOf(FRONT_PAGE, 'Read').matchAll(/\]\((.+?)\)/g)].map(([, page = '']) =>
  join('docs', page),
);
const allPages = pages().filter((page) => page.startsWith('docs/') && !isForContributors(page));

/** Counts like `wc -w`. */
const wordsIn = (page: string): number => textOf(page).match(/\S+/g)?.length ?? 0;

// When the manual shrinks, lower these sizes.
test.each([
  { part: 'the pages to read', among: [FRONT_PAGE, ...pagesToRead], words: 21_900 },
  { part: 'the whole manual', among: allPages, words: 73_100 },
])('the size of $part is within 3% of $words words', ({ among, words }) => {
  const size = among.reduce((sum, page) => sum + wordsIn(page), 0);

  expect(size).toBeLessThanOrEqual(words * (1 + TOLERANCE));
  expect(size).toBeGreaterThanOrEqual(words * (1 - TOLERANCE));
});
