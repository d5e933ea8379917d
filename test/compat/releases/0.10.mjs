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
      file: 'locks/failing-callbacks.e2e.*',
      titles: ['that throws is logged, retried and dead-lettered'],
      note: 'is now logged at the level `error`',
    },
    {
      file: '{jobs/record-faults,queues/model}.*',
      titles: ['truncates long errors and marks them', 'truncates a long error and accepts any characters'],
      note: 'keeps its beginning and its end',
    },
    {
      file: 'cli/jobs.*',
      titles: ['pauses, resumes and triggers a job', 'pauses and resumes a job, and asks for a run'],
      note: 'name the user',
    },
    {
      file: 'storage/formats.*',
      titles: ['of MySQL and MariaDB change only', 'of PostgreSQL change only with their version for queues'],
      internal: 'the versions and fingerprints of the SQL routines',
    },
  ],
};
