import previous from './0.4.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.5',
  commit: '6e49fc14',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  // these two only let its programs compile against the public declarations
  excluded: previous.excluded.filter(({ file }) => file.startsWith('e2e/')),
  replacements: previous.replacements.filter(({ now }) => now.includes('as object')),
  changes: [],
};
