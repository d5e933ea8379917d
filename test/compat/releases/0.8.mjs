import previous from './0.7.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.8',
  commit: 'f142b587',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [],
};
