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
  changes: [
    {
      file: 'jobs/{dropped-retries,handler-slots,user-code}.spec.ts',
      titles: [
        'is reported if it crashed after its time was replaced',
        'need not be free for a crash to be reported',
        'a job under @JobHandler that kills its process',
      ],
      note: 'is retried or reported within 45 s instead of 25 s',
    },
  ],
};
