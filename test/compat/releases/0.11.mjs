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
  changes: [
    {
      file: 'backends/sql/wire.*',
      titles: ['sees one statement for the release of a contended lock'],
      internal: 'a race: the lock must be held for over 1 ms, or its release tries the fast path first',
    },
    {
      file: 'backends/mysql/wake-ups.*',
      titles: ['the query that has the old ID of a wake-up connection'],
      internal: 'a race: the test must get that connection ID before the backends reconnect',
    },
  ],
};
