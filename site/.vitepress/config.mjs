import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { slug } from 'github-slugger';
import { root } from '../../scripts/run.mjs';
import { OUTPUT, PAGES, SITE } from '../folders.mjs';
import { labelTableCells, renderAsStaticHtml } from '../markdown.mjs';
import { navigation } from '../navigation.mjs';
import { searchOptions } from '../search/options.mjs';

const { name, version, description } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/**
 * Only the browser searches, but VitePress would index all pages again for the bundle that prerenders them.
 * @type {import('vite').Plugin}
 */
const skipServerIndex = {
  name: 'skip-server-index',
  enforce: 'pre',
  load: (id, options) => (options?.ssr && id === '/@localSearchIndex' ? 'export default {}' : undefined),
};

/** @type {import('vitepress').UserConfig} */
export default {
  title: name,
  description,
  srcDir: PAGES,
  outDir: OUTPUT,
  cacheDir: join(SITE, '.tmp/cache'),
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  // Otherwise every page embeds all sidebars and the list of all pages.
  metaChunk: true,
  // dead-links.mjs checks them, with their anchors.
  ignoreDeadLinks: true,
  markdown: {
    // The pages are written for GitHub: the same anchors, and braces are text.
    anchor: { slugify: (heading) => slug(heading) },
    attrs: { disable: true },
    config: (markdown) => markdown.use(labelTableCells).use(renderAsStaticHtml),
  },
  vite: {
    build: {
      chunkSizeWarningLimit: Infinity,
      reportCompressedSize: false,
    },
    plugins: [skipServerIndex],
  },
  themeConfig: {
    ...navigation(),
    siteTitle: `${name} ${version}`,
    outline: [2, 3],
    search: { provider: 'local', options: searchOptions },
  },
};
