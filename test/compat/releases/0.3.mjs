import { HANDED_OFF_TICK, WITHOUT_TURNS } from './additions.mjs';
import previous from './0.2.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.3',
  commit: '2652ebb2',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [
    ...previous.excluded.filter(({ title }) => !title.includes('doctor')),
    ...[
      { file: 'jobs/stored.spec.ts', title: 'a job whose %s the server denies fails only its own caller' },
      {
        file: 'jobs/one-off.spec.ts',
        title: 'does not run early if the start of its old run was not acknowledged',
      },
      {
        file: 'e2e/scheduled.spec.ts',
        title: 'does not start if its lock is lost while the start of its run is recorded',
      },
    ].map((test) => ({ ...test, why: 'it replaces a method of an internal store' })),
    {
      file: 'once/once.spec.ts',
      title:
        "a helper's transaction outside a request is awaited if the work uses it, and reported otherwise",
      why: 'it calls beginTransaction(), which is internal',
    },
  ],
  replacements: [
    HANDED_OFF_TICK,
    // a failed attempt whose retry is dropped was never reported
    {
      file: 'jobs/one-off.spec.ts',
      before: "fixture.alerts]).toEqual([['03:02:00 new #1'], 'finished', []]);",
      now: "fixture.alerts.length]).toEqual([['03:02:00 new #1'], 'finished', 1]);",
    },
    // its own declarations refuse these too
    { file: 'e2e/remedies.spec.ts', before: '{ link: undefined })', now: '{ link: undefined } as object)' },
    {
      file: 'e2e/mistyped-input.spec.ts',
      before: '{ reserve: undefined })',
      now: '{ reserve: undefined } as object)',
    },
    // a read that hangs now ends with the caller's wait, which by default precedes the warning
    {
      file: 'e2e/failing-callbacks.spec.ts',
      before: '{ cached }, fail)',
      now: '{ cached, wait: Infinity }, fail)',
    },
    ...WITHOUT_TURNS,
    // a blank option counts as unset
    { file: 'e2e/testing-module.spec.ts', before: `.toThrow('version is ""')`, now: '.not.toThrow()' },
    // the metrics carry the current version
    { file: 'e2e/telemetry.spec.ts', before: "'../../package.json'", now: "'nestjs-interlock/package.json'" },
  ],
  changes: [
    {
      file: 'jobs/record-faults.spec.ts',
      titles: ['back off and are logged once if the server rejects them'],
      internal: 'a method of MemoryJobLogStore, which it replaces',
    },
    {
      file: 'jobs/handler-slots.spec.ts',
      titles: ['is reported if no instance passes its guards'],
      internal: 'the wording of messages',
    },
    // their fixture calls the method in place of its timer
    {
      file: 'jobs/{record-faults,registered}.spec.ts',
      titles: [
        'do not prevent runs, and are repeated after recovery',
        'to null ends the override of a decorated job at once',
      ],
      note: 'A direct call of a `@OncePerTick` method logs a warning if its tick has already run',
    },
  ],
};
