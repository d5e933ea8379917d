/** Derives the navigation from the front page of the manual, and from the folders of the contributors' pages. */
import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { root } from '../scripts/run.mjs';
import { API_SIDEBARS, PAGES } from './folders.mjs';
import { pagesIn, sitePathOf } from './pages.mjs';

const FRONT_PAGE = 'docs/README.md';

const read = (/** @type {string} */ page) => readFileSync(join(root, page), 'utf8');
const linkTo = (/** @type {string} */ page) => `/${page.replace(/(index)?\.md$/, '')}`;

/** @param {string} page */
function itemOf(page) {
  const title = /^# (.+)/m.exec(read(page))?.[1] ?? posix.basename(page, '.md');
  // VitePress renders the text as HTML.
  return { text: title.replaceAll('`', '').replaceAll('<', '&lt;'), link: linkTo(sitePathOf(page)) };
}

/**
 * Turns the links of a text into items, and its headings of the given level into groups.
 * @param {string} text
 * @param {string} level such as `##`
 * @returns {object[]}
 */
function itemsOf(text, level) {
  const [ungrouped = '', ...groups] = text.split(`\n${level} `);
  return [
    ...[...ungrouped.matchAll(/^- \[(.+?)\]\((.+?)\)/gm)].map(([, title, page = '']) => ({
      text: title,
      link: linkTo(sitePathOf(posix.join('docs', page))),
    })),
    ...groups.map((group) => ({
      text: group.slice(0, group.indexOf('\n')),
      collapsed: level !== '##',
      items: itemsOf(group, `${level}#`),
    })),
  ];
}

/** @param {string} folder */
function folderItems(folder) {
  const isIndex = (/** @type {string} */ page) => Number(page.endsWith('README.md'));
  return pagesIn(folder)
    .toSorted()
    .toSorted((a, b) => isIndex(b) - isIndex(a))
    .map(itemOf);
}

export function navigation() {
  const sections = [
    { text: 'Overview', link: '/' },
    ...itemsOf(read(FRONT_PAGE), '##'),
    {
      text: 'Contributing',
      collapsed: true,
      items: [{ text: 'Overview', link: '/CONTRIBUTING' }, ...folderItems('docs/contributing')],
    },
    { text: 'Design decisions', collapsed: true, items: folderItems('docs/adr') },
  ];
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
