import { ANY_DURATION, ERROR_CODES, HANDED_OFF_TICK } from './additions.mjs';
import previous from './0.1b.mjs';

const DEFAULT_PREFIX = 'under the prefix "interlock" (the default; choose another with --prefix)';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.1c',
  commit: '46d6ce0',
  project: 'tsconfig.build.json',
  generator: 'scripts/embed-lua.mjs',
  entries: { ...previous.entries, mongodb: 'backends/mongodb/index' },
  excluded: [
    {
      file: 'e2e/once-per-tick.spec.ts',
      title: '[54] retries claims with per-instance jitter, %s',
      why: 'it replaces an internal method',
    },
    {
      file: 'e2e/once-per-tick.spec.ts',
      title: '[54] adds one shutdown listener for any number of retried claims',
      why: 'it reads internal state',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'count the jobs that failed or were missed, by job and outcome',
      why: 'it calls announce(), which is internal',
    },
    {
      file: 'queues/consumes.spec.ts',
      title: 'returns a message that arrives during shutdown without handling it [7]',
      why: 'it spies on an internal method',
    },
    {
      file: 'e2e/message-handlers.spec.ts',
      title: 'retries an acknowledgement through an outage longer than the visibility timeout',
      why: 'it replaces an internal method',
    },
    {
      file: 'jobs/failures.spec.ts',
      title: 'is bounded per job, and kept longer for failures',
      why: 'it creates an OutputState, which is internal',
    },
    {
      file: 'jobs/registered.spec.ts',
      title: 'miss no tick, and 1,000 cost about ten times as much as 100',
      why: 'it spies on an internal method',
    },
  ],
  replacements: [
    ANY_DURATION,
    ...ERROR_CODES,
    HANDED_OFF_TICK,
    // negative results name the prefix
    { file: 'cli/dead-letters.spec.ts', before: 'found in "mail"', now: `found in "mail" ${DEFAULT_PREFIX}` },
    {
      file: 'cli/jobs.spec.ts',
      before: '"Reports.daily"; use',
      now: `"Reports.daily" ${DEFAULT_PREFIX}; use`,
    },
    // the release writes the job records that the current CLI reads
    {
      file: 'cli/jobs.spec.ts',
      before: "{ LockService } from 'nestjs-interlock'",
      now: "{ LockService } from '../../../package/dist/index.js'",
    },
    // of the servers for versioned documents, only MongoDB is new
    {
      file: 'cli/jobs.spec.ts',
      before: '...DOCUMENT_SERVERS',
      now: "...DOCUMENT_SERVERS.filter(({ name }) => name === 'MongoDB')",
    },
    // the fixture reads the backend from a private field
    {
      file: 'support/apps/leader-app.ts',
      before: 'await prepare(app)',
      now: 'await prepare(Object.assign(app, { backend }))',
    },
    {
      file: 'jobs/support/job-apps.ts',
      before: 'Reflect.get(nest.get(LockService),',
      now: 'Reflect.get(nest,',
    },
  ],
  changes: [
    {
      file: 'e2e/internals.spec.ts',
      internal: 'the import of ANY_CRON',
    },
    {
      file: 'jobs/{clock-changes,next-tick,tick}.spec.ts',
      internal: 'the import of CronTicks',
    },
    {
      file: 'jobs/shards.spec.ts',
      internal: 'the import of quota()',
    },
    {
      file: 'e2e/health-in-trouble.spec.ts',
      titles: ['the health fault matrix covers every backend'],
      internal: 'the folders of the source tree',
    },
    {
      file: 'e2e/health{,-in-trouble}.spec.ts',
      titles: ['under Sentinels is down while a server that the locks need is frozen'],
      internal: 'a race: the health check must see the fault before the Sentinels fail over',
    },
    {
      file: 'e2e/{keys,module}.spec.ts',
      titles: [
        'class definition fails for the key "a" with the options {"wiat":1}',
        'forRoot rejects an unknown setting synchronously',
      ],
      internal: 'the list of valid options in a message',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['lists held locks as a table and as JSON'],
      internal: 'the columns of the table that `ls` prints',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['inspects a held key and a free key'],
      internal: 'the wording of messages',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: [
        'prints its help and version',
        'matches the output in the docs',
        'matches the documented doctor output for each backend',
      ],
      internal: 'the package.json and the docs of its own release',
    },
    {
      file: '{e2e/once-per-tick,jobs/documents}.spec.ts',
      titles: ['rejects a job without ticks', 'leave a failed claim to the scheduler'],
      internal: 'the wording of messages',
    },
    {
      file: 'jobs/admin-actions.spec.ts',
      titles: ['is rejected for sharded and unknown jobs'],
      internal: 'the absence of manual runs for sharded jobs',
    },
    {
      file: 'e2e/closed-client.spec.ts',
      titles: ['during a request is reported and does not block shutdown: mongodb'],
      note: 'To keep the shorter [default TTLs]',
    },
  ],
};
