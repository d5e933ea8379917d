import previous from './0.9.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.10',
  commit: '278d249d',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [
    {
      file: 'storage/formats.*',
      titles: ['change only with their version'],
      internal: 'the versions and fingerprints of the SQL routines',
    },
  ],
};
