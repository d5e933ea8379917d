import { HOLDER_DETAILS } from './holder-details.mjs';
import { ANY_DURATION, ZERO_COUNTERS } from './additions.mjs';
import { HEALTH_MESSAGES } from './health-messages.mjs';
import { wordingReplacements } from './wording.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.1b',
  commit: 'ae6d43f',
  project: 'tsconfig.build.json',
  entries: {
    index: 'index',
    etcd: 'backends/etcd/index',
    console: 'console/index',
    latches: 'latches/index',
    mysql: 'backends/mysql/index',
    postgres: 'backends/postgres/index',
    queues: 'queues/index',
    redis: 'backends/redis/index',
    signals: 'signals/index',
    terminus: 'terminus/index',
    opentelemetry: 'opentelemetry/index',
    testing: 'testing/index',
    zookeeper: 'backends/zookeeper/index',
  },
  excluded: [
    {
      file: 'queues/consumes.spec.ts',
      title: 'hands back what comes when the application closes, and does not begin with it [7]',
      why: 'it spies on an internal method',
    },
    {
      file: 'e2e/signals.spec.ts',
      title: 'a method of a class that is made anew for each request is told of, as it hears nothing',
      why: 'it asserts that request-scoped handlers do not run',
    },
    {
      file: 'cli/command-line.spec.ts',
      title: 'says which SQL makes what is missing there',
      why: 'it asserts that the SQL omits queues and signals',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'count the jobs that failed or were missed, by job and outcome',
      why: 'it calls announce(), which is internal',
    },
    {
      file: 'e2e/once-per-tick.spec.ts',
      title: '[54] is claimed again and again, each replica at moments of its own, %s',
      why: 'it replaces an internal method',
    },
    {
      file: 'e2e/once-per-tick.spec.ts',
      title: '[54] leaves one listener at the end of the application, however many claims are repeated',
      why: 'it reads internal state',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'know a lease of locks that were loaded as another kind of module by what it is',
      why: 'it creates a LockSpans, which is internal',
    },
    {
      file: 'e2e/telemetry-servers.spec.ts',
      title: 'a server that is called %j has the attributes %j',
      why: 'it calls an internal function',
    },
    {
      file: 'cli/command-line.spec.ts',
      title: 'looks as the docs show it',
      why: 'it reads the docs',
    },
    {
      file: 'cli/command-line.spec.ts',
      title: 'examines each backend as the docs show it',
      why: 'it reads the docs',
    },
  ],
  replacements: [
    ...HOLDER_DETAILS,
    ANY_DURATION,
    ...ZERO_COUNTERS,
    ...HEALTH_MESSAGES,
    ...wordingReplacements('0.1b'),
    // The release refused an interval, which now has ticks.
    {
      file: 'e2e/once-per-tick.spec.ts',
      before: "expect(await start(Regular)).toContain('which is run by an interval');",
      now: '',
    },
    // The release asserted a bug: the first calls were skipped instead of awaiting the election and the shards.
    {
      file: 'e2e/idle-jobs.spec.ts',
      before: 'toEqual([undefined, undefined])',
      now: "toEqual(['refreshed', 4])",
    },
    // The test releases two keys, and either loss may be reported first.
    {
      file: 'cli/command-line.spec.ts',
      before: "event.type === 'lost' && resolve",
      now: "event.type === 'lost' && event.key === 'seat:12' && resolve",
    },
    // the release writes the job records that the current CLI reads
    {
      file: 'cli/jobs.spec.ts',
      before: "{ LockService } from 'nestjs-interlock'",
      now: "{ LockService } from '../../../package/dist/index.js'",
    },
    // the version number is that of the working tree
    { file: 'e2e/telemetry.spec.ts', before: "'../../package.json'", now: '`${process.cwd()}/package.json`' },
    { file: 'cli/command-line.spec.ts', before: "join(root, 'package.json')", now: "'package.json'" },
  ],
  changes: [
    {
      file: 'e2e/health-in-trouble.spec.ts',
      titles: ['is tried with every backend there is'],
      internal: 'the folders of the source tree',
    },
    {
      file: 'e2e/outage-log.spec.ts',
      titles: ['an outage is one line, its end another one'],
      internal: 'the wording of the debug line about an entry that may remain on the server',
    },
    {
      file: 'testing/{contract,manual-clock}.spec.ts',
      titles: ['fails a test after which something is left on the server', 'ManualClock does not go back'],
      internal: 'the wording of messages',
    },
  ],
};
