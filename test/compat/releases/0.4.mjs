import previous from './0.3.mjs';
import { STUCK_AFTER_TWO_MINUTES } from './holder-details.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.4',
  commit: '462b48ed',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: {
    ...previous.entries,
    terminus: 'integrations/terminus/index',
    opentelemetry: 'integrations/opentelemetry/index',
  },
  excluded: [
    ...previous.excluded.filter(({ file }) => file !== 'once/once.spec.ts'),
    ...[
      "a helper's transaction outside a request is awaited only if the work uses it",
      "a helper's transaction that the work has used frees the key if it rolls back during the work",
      'a transaction that has left its callback is awaited if the work uses it',
    ].map((title) => ({
      file: 'locks/once/once.spec.ts',
      title,
      why: 'it begins a transaction through an internal function',
    })),
  ],
  replacements: [
    STUCK_AFTER_TWO_MINUTES,
    // its own declarations refuse these too
    { file: 'e2e/remedies.spec.ts', before: '{ link: undefined })', now: '{ link: undefined } as object)' },
    {
      file: 'e2e/mistyped-input.spec.ts',
      before: '{ reserve: undefined })',
      now: '{ reserve: undefined } as object)',
    },
    // the metrics carry the current version
    { file: 'e2e/telemetry.spec.ts', before: "'../../package.json'", now: "'nestjs-interlock/package.json'" },
  ],
  changes: [
    {
      file: 'e2e/stuck-locks.spec.ts',
      internal: 'the import of printedKey()',
    },
    {
      file: 'jobs/leader-handoff.spec.ts',
      titles: [
        'leads until its own job ends, and its successor runs the ticks of that time under @LeaderOnly',
        'passes on the ticks that it has not caught up itself',
        'causes no overlap under waitForCompletion',
        'leaves its successor the time to run the ticks of a job that must not overlap',
        'causes no alert for the ticks that find the lock held by a caught-up run',
        'an only instance that resigns runs the ticks between its terms',
        'hands off the leadership with the ticks of',
      ],
      note: 'If a new leader must run every tick of a handoff, not only the latest',
    },
    // a partitioned leader no longer runs a tick whose record it cannot write
    {
      file: 'jobs/leader-handoff.spec.ts',
      titles: ['a leader that is partitioned hands off no tick'],
      note: 'Use `@OncePerTick` for a tick that must outlast a long outage',
    },
  ],
};
