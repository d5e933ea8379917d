import { HOLDER_DETAILS } from './holder-details.mjs';
import previous from './0.1c.mjs';
import { INTERRUPTED_RUN, WITHOUT_TURNS, ZERO_COUNTERS } from './additions.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.2',
  commit: 'e4ddc57',
  project: 'tsconfig.build.json',
  generator: 'scripts/embed-scripts.mjs',
  entries: { ...previous.entries, backend: 'spi/index' },
  excluded: [
    'prints its help and version',
    'matches the output in the docs',
    'matches the documented doctor output for each backend',
  ].map((title) => ({
    file: 'cli/command-line.spec.ts',
    title,
    why: 'it compares the wording or version with the files of its own release',
  })),
  replacements: [
    ...HOLDER_DETAILS,
    INTERRUPTED_RUN,
    // the list of valid options has grown
    { file: 'e2e/keys.spec.ts', before: 'atMost, locks.', now: 'atMost, locks, onUnavailable.' },
    ...ZERO_COUNTERS,
    ...WITHOUT_TURNS,
    // the metrics carry the current version
    { file: 'e2e/telemetry.spec.ts', before: "'../../package.json'", now: "'nestjs-interlock/package.json'" },
    // an unset ttl follows minHold
    {
      file: 'e2e/remedies.spec.ts',
      before: "withOptions({ minHold: '1m' },",
      now: "withOptions({ minHold: '1m', ttl: '30s' },",
    },
    // a duration that was probably meant in seconds logs a warning
    {
      file: 'e2e/remedies.spec.ts',
      before: '{ ttl: 150, renewDeadline: 100 }',
      now: "{ ttl: '150ms', renewDeadline: '100ms' }",
    },
    {
      file: 'e2e/module.spec.ts',
      before: "acquire('seat', { wait: 5 })",
      now: "acquire('seat', { wait: '5ms' })",
    },
    // its own declarations refuse this value too
    { file: 'e2e/remedies.spec.ts', before: '{ link: undefined })', now: '{ link: undefined } as object)' },
  ],
  changes: [
    {
      file: 'e2e/outage-log.spec.ts',
      titles: ['names all simultaneously lost locks'],
      internal: 'the reason code `silent` in a warning, which now describes the reason',
    },
  ],
};
