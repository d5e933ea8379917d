import { join } from 'node:path';
import { root } from '../scripts/run.mjs';

export const SITE = join(root, 'site');
/** The input of VitePress: copies of the repository's pages, and the generated ones. */
export const PAGES = join(SITE, '.tmp/pages');
/** The finished site: static files that need no network. */
export const OUTPUT = join(SITE, '.tmp/html');
/** A file in `PAGES`, through which the API reference hands its sidebars to the configuration. */
export const API_SIDEBARS = 'api/sidebars.json';
