import previous from './0.6.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.7',
  commit: '4dba9e87',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [],
};
