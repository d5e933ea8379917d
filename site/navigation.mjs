/** Derives the navigation from the folders of `docs`, so that a new page or folder appears by itself. */
import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { root } from '../scripts/run.mjs';
import { API_SIDEBARS, PAGES } from './folders.mjs';
import { pagesIn, sitePathOf } from './pages.mjs';

/** The first sections. Any other folder follows, collapsed. */
const MAIN_FOLDERS = ['docs', 'docs/guides', 'docs/backends', 'docs/operations', 'docs/reference'];
const TITLES = new Map([
  ['docs', 'Introduction'],
  ['docs/adr', 'Design decisions'],
]);

const read = (/** @type {string} */ page) => readFileSync(join(root, page), 'utf8');
const linkTo = (/** @type {string} */ page) => `/${page.replace(/(index)?\.md$/, '')}`;

/** @param {string} page */
function itemOf(page) {
  const title = /^# (.+)/m.exec(read(page))?.[1] ?? posix.basename(page, '.md');
  // VitePress renders the text as HTML.
  return { text: title.replaceAll('`', '').replaceAll('<', '&lt;'), link: linkTo(sitePathOf(page)) };
}

/**
 * Orders pages as the front page of the manual does, and the others by name after them.
 * @param {string[]} pages
 */
function inReadingOrder(pages) {
  const list = read('docs/README.md');
  const rank = (/** @type {string} */ page) => {
    if (page.endsWith('README.md')) return 0;
    const position = list.indexOf(`](${posix.relative('docs', page)})`);
    return position === -1 ? list.length : position;
  };
  return pages.toSorted().toSorted((a, b) => rank(a) - rank(b));
}

export function navigation() {
  const pages = inReadingOrder(pagesIn('docs'));
  const folders = [...new Set([...MAIN_FOLDERS, ...pages.map((page) => posix.dirname(page))])];
  const sections = folders.map((folder) => ({
    text: TITLES.get(folder) ?? posix.basename(folder).replace(/^./, (letter) => letter.toUpperCase()),
    collapsed: !MAIN_FOLDERS.includes(folder),
    items: [
      ...(folder === 'docs' ? [{ text: 'Overview', link: '/' }] : []),
      ...(folder === 'docs/contributing' ? [{ text: 'Overview', link: '/CONTRIBUTING' }] : []),
      ...pages.filter((page) => posix.dirname(page) === folder).map(itemOf),
    ],
  }));
  return {
    nav: [
      { text: 'Manual', link: '/docs/', activeMatch: '^/docs/' },
      { text: 'API', link: '/api/', activeMatch: '^/api/' },
      { text: 'Samples', link: '/sample/', activeMatch: '^/sample/' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: { ...JSON.parse(readFileSync(join(PAGES, API_SIDEBARS), 'utf8')), '/': sections },
  };
}
