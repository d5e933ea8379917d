import previous from './0.8.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.9',
  commit: '0fd6a834',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements,
  changes: [
    {
      file: '{locks/keys,module/remedies}.e2e.*',
      titles: ['when a template names a destructured property', 'a destructured parameter'],
      note: 'no longer fails at class definition',
    },
    {
      file: 'e2e/{keys,remedies}.spec.ts',
      titles: ['names what a parameter is taken apart into', 'a destructured parameter is reported'],
      note: 'no longer fails at class definition',
    },
  ],
};
