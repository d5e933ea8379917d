import previous from './0.5.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.6',
  commit: '4ee0c32e',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements.map((edit) => ({
    ...edit,
    file: edit.file.replace(/^e2e\/(.+)\.spec/, 'module/$1.e2e.slow.spec'),
  })),
  changes: [],
};
