import { readFileSync } from 'node:fs';

/**
 * Reads `<commit>.wording.json`, which maps each test file to `{ "released text": "current text" }` pairs for its
 * assertions on messages. Pairs are applied in order.
 * @param {string} commit
 */
export function wordingReplacements(commit) {
  /** @type {Record<string, Record<string, string>>} */
  const files = JSON.parse(readFileSync(new URL(`${commit}.wording.json`, import.meta.url), 'utf8'));
  return Object.entries(files).flatMap(([file, pairs]) =>
    Object.entries(pairs).map(([before, now]) => ({ file, before, now })),
  );
}
