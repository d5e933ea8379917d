/** Keeps the manual short, so that an addition has to replace something, and its folders like its index. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { isForContributors, pages, sectionOf, textOf } from './pages.js';

const FRONT_PAGE = 'docs/README.md';
const TOLERANCE = 0.03;

const pagesOf = (part: string): string[] =>
  [...sectionOf(FRONT_PAGE, part).matchAll(/\]\((.+?)\)/g)].map(([, page = '']) => join('docs', page));
const pagesToRead = pagesOf('Read');
const allPages = pages().filter((page) => page.startsWith('docs/') && !isForContributors(page));

/** Counts like `wc -w`. */
const wordsIn = (page: string): number => textOf(page).match(/\S+/g)?.length ?? 0;

// When the manual shrinks, lower these sizes.
test.each([
  { part: 'the pages to read', among: [FRONT_PAGE, ...pagesToRead], words: 20_700 },
  { part: 'the whole manual', among: allPages, words: 66_000 },
])('the size of $part is within 3% of $words words', ({ among, words }) => {
  const size = among.reduce((sum, page) => sum + wordsIn(page), 0);

  expect(size).toBeLessThanOrEqual(words * (1 + TOLERANCE));
  expect(size).toBeGreaterThanOrEqual(words * (1 - TOLERANCE));
});

test.each([
  { part: 'Read', folder: 'docs/guides/' },
  { part: 'Look up', folder: 'docs/reference/' },
  { part: 'Backends', folder: 'docs/backends/' },
  { part: 'Rare cases', folder: 'docs/rare-cases/' },
])('the part "$part" of the index lists exactly the pages of $folder', ({ part, folder }) => {
  expect(pagesOf(part).toSorted()).toEqual(allPages.filter((page) => page.startsWith(folder)).toSorted());
});
