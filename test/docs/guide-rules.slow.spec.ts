/** The rules for guides in docs/contributing/tests.md. */
import { expect, test } from '@jest/globals';
import { guides, textOf } from './pages.js';

/** These pages are collections, in which each section has its own failure and limits. */
const COLLECTIONS = new Set(['docs/reference/recipes.md', 'docs/reference/switching.md']);
const TASK_GUIDES = guides().filter((page) => !COLLECTIONS.has(page));

test.each(TASK_GUIDES)('%s shows the failure before the code, and ends with its limits', (page) => {
  const text = textOf(page);

  expect(/^```(\w+)/m.exec(text)?.[1]).toBe('text');
  expect(text.match(/^## .*/gm)?.at(-1)).toBe('## Limits');
});
