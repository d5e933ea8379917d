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
  changes: [
    {
      file: '**/*handoff.*',
      titles: ['and its successor runs the latest tick', 'has the earlier ticks skipped'],
      note: 'the ticks that a change of leader holds up for more than 20 s',
    },
    {
      file: '**/deferred-release.*',
      titles: ['and repeats the call for a late one'],
      note: 'no longer calls the method again',
    },
    {
      file: 'jobs/catch-up.slow.spec.ts',
      titles: ['does not hold up the current ticks of a job that depends on it'],
      note: 'waits for the pending catch-up of its dependency',
    },
    {
      file: 'jobs/wait-for-completion.slow.spec.ts',
      titles: ['does not hold up the other jobs of its group silently'],
      note: 'the ticks that a change of leader holds up for more than 20 s',
    },
    {
      file: 'jobs/scheduled-handlers.slow.spec.ts',
      titles: ['warns of a request that hangs'],
      note: 'a request that blocks a job with `overlap`',
    },
  ],
};
