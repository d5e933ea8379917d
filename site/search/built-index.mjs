import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compileFunction } from 'node:vm';
import { OUTPUT } from '../folders.mjs';

/** The copy that VitePress bundles. */
const MiniSearch = createRequire(import.meta.resolve('vitepress'))('minisearch');
/** As many as the search box shows. */
const MAX_RESULTS = 16;

/**
 * @typedef {object} Result
 * @property {string} page its address without the extension, such as `docs/guides/testing`
 * @property {string} id the address of the section
 * @property {string[]} headings
 */

/**
 * Loads the index and the options that the built site sends to the browser.
 * @returns {Promise<(query: string) => Result[]>}
 */
export async function loadSearch() {
  const folder = join(OUTPUT, 'assets/chunks');
  if (!existsSync(folder)) throw new Error('The site is not built. Run `npm run docs:build` first.');
  const chunk = (/** @type {string} */ prefix) =>
    join(folder, readdirSync(folder).find((name) => name.startsWith(prefix)) ?? prefix);
  const window = {};
  // The script restores the functions of options.mjs from their source text, as it does in the browser.
  compileFunction(readFileSync(chunk('metadata.'), 'utf8'), ['window'])(window);
  const { options, searchOptions } = window['__VP_SITE_DATA__'].themeConfig.search.options.miniSearch;
  const { default: json } = await import(pathToFileURL(chunk('@localSearchIndexroot.')).href);
  const index = MiniSearch.loadJSON(json, { storeFields: ['title', 'titles'], searchOptions, ...options });
  return (query) =>
    index
      .search(query)
      .slice(0, MAX_RESULTS)
      .map(({ id, title, titles }) => ({
        page: id.replace(/^\/|(\.html)?#.*/g, ''),
        id,
        headings: [...titles, title],
      }));
}
