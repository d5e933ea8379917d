import previous from './0.10.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.11',
  commit: '39ffb674',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
};
