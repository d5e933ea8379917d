import { ANY_DURATION } from './additions.mjs';
import { HEALTH_MESSAGES } from './health-messages.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.1a',
  commit: '6381548',
  project: 'tsconfig.esm.json',
  entries: {
    index: 'index',
    mysql: 'backends/mysql/index',
    postgres: 'backends/postgres/index',
    redis: 'backends/redis/index',
    terminus: 'terminus/index',
    opentelemetry: 'opentelemetry/index',
    testing: 'testing/index',
  },
  excluded: [
    {
      file: 'e2e/events.spec.ts',
      title: 'warns of a lock that is held for many times its ttl, but not of a leadership',
      why: 'it calls contest(), which is internal',
    },
    {
      file: 'e2e/once-per-tick.spec.ts',
      title: '[54] is skipped for a tick whose replica died, and runs at the next',
      why: 'it calls contest(), which is internal',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'tell losses, refusals, skips and clean-up apart',
      why: 'it calls skip(), which is internal',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'say who leads and which servers are up',
      why: 'it calls announce(), which is internal',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'know a lease of locks that were loaded as another kind of module by what it is',
      why: 'it creates a LockSpans, which is internal',
    },
    {
      file: 'e2e/telemetry.spec.ts',
      title: 'nothing is made up, and no span is begun',
      why: 'it replaces an internal method',
    },
  ],
  replacements: [ANY_DURATION, ...HEALTH_MESSAGES],
  exhaustive: ['cli/command-line.spec.ts', 'e2e/health.spec.ts'],
  changes: [
    {
      file: 'e2e/keys.spec.ts',
      titles: ['is refused when an argument is left out, though the parameter has a default'],
      note: 'An omitted argument with a literal default locks the key of that default',
    },
    {
      file: 'e2e/shutdown.spec.ts',
      titles: ['100 holders and 100 waiters'],
      note: 'Locks that are lost together share a warning',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['says in a sentence that there is no server, and that a prefix is none'],
      note: 'The CLI exits with 2 instead of 1 for an invalid `--prefix`',
    },
    {
      file: 'e2e/keys.spec.ts',
      titles: [
        '"" with the options undefined',
        '[] with the options undefined',
        'undefined with the options undefined',
        '["a",7] with the options undefined',
        '"a" with the options null',
        '"a" with the options 7',
        '"a" with the options {"wiat":1}',
        '"a" with the options {"onBusy":"wait"}',
        '"a" with the options {"onLost":"skip"}',
        '"a" with the options {"locks":"a b"}',
      ].map((row) => `is refused for the key ${row}`),
      internal: 'the wording of messages',
    },
    {
      file: 'e2e/module.spec.ts',
      titles: [
        'null',
        'a text',
        'a list',
        'an unknown setting',
        'a prefix with a colon',
        'an identity with a space',
        'a backend that is none',
        'half a backend',
        'a name with a space',
        'global that is no boolean',
      ].map((input) => `forRoot refuses ${input} at once`),
      internal: 'the wording of messages',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: [
        'shows a key, and says when nobody holds it',
        'releases a key when somebody says yes',
        'examines the servers, takes locks and hands them on',
        'finds the locks, and makes no tables where there are none',
        ...[
          '',
          'steal k',
          'doctor k --url redis://localhost',
          'ls',
          'ls --url memory:',
          'ls --url redis+sentinel://localhost:26379',
          'ls --schema a --url redis://localhost',
          'sql oracle',
        ].map((args) => `explains what is wrong with "${args}"`),
      ],
      internal: 'the wording of messages',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['lists what is held, for people and for programs'],
      internal: 'the columns of the table that `ls` prints',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['explains what is wrong with "ls --url etcd:'],
      internal: 'the absence of an etcd backend',
    },
    {
      file: 'cli/command-line.spec.ts',
      titles: ['looks as the docs show it', 'examines each backend as the docs show it'],
      internal: 'the docs of its own release',
    },
    {
      file: 'e2e/health.spec.ts',
      titles: [
        'MariaDB is down while the data is being loaded',
        'PostgreSQL is down while the data is being loaded',
      ],
      internal: 'restartSlowly() of its own server helpers',
    },
    {
      file: 'e2e/health.spec.ts',
      titles: ['is tried with every backend there is'],
      internal: 'the folders of the source tree',
    },
  ],
};
