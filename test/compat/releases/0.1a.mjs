import { ANY_DURATION } from './additions.mjs';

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
  replacements: [ANY_DURATION],
  changes: [
    { file: '{cli/command-line,e2e/{keys,module,shutdown}}.spec.ts', internal: 'the wording of messages' },
    { file: 'e2e/health.spec.ts', internal: 'the server helpers of its own release' },
  ],
};
