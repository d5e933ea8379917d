/** A run that shutdown interrupts is logged, besides the loss of its lock. */
export const INTERRUPTED_RUN = {
  file: 'e2e/shutdown.spec.ts',
  before: 'expect(warned).toEqual([`The lock "import"',
  now: 'expect(warned).toEqual([expect.stringContaining(\'interrupted by the shutdown\'), `The lock "import"',
};

/** Any string is a duration to the compiler. */
export const ANY_DURATION = {
  file: 'types/locked.ts',
  before: '// @ts-expect-error -- units are known',
  now: '',
};

/**
 * The response of the exception filter has a code. Since 0.2.
 * @type {import('./index.mjs').Release['replacements']}
 */
export const ERROR_CODES = [
  {
    file: 'e2e/exception-filter.spec.ts',
    before: 'toEqual({ statusCode, error, message })',
    now: 'toMatchObject({ statusCode, error, message })',
  },
  ...[
    ['exception-filter', 'LockTimeoutError'],
    ['leader-only', 'NotLeaderError'],
    ['messages', 'LockTimeoutError'],
    ['messages', 'LockUnavailableError'],
  ].map(([spec, error]) => ({
    file: `e2e/${spec}.spec.ts`,
    before: `error: '${error}',\n`,
    now: `error: '${error}', code: expect.any(String),\n`,
  })),
];

/**
 * Counters start at 0 instead of appearing with their first event. Since 0.1b.
 * @type {import('./index.mjs').Release['replacements']}
 */
export const ZERO_COUNTERS = [
  {
    file: 'e2e/telemetry.spec.ts',
    before: 'const found = (await metric(name))?.dataPoints ?? [];',
    now: `const data = await metric(name);
      const all = data?.dataPoints ?? [];
      const found = data && 'isMonotonic' in data ? data.dataPoints.filter(({ value }) => value > 0) : all;`,
  },
  {
    file: 'e2e/flood.spec.ts',
    before: '{ acquired: CALLS }',
    now: 'expect.objectContaining({ acquired: CALLS })',
  },
  { file: 'e2e/flood.spec.ts', before: '[unsent, undefined]', now: '[unsent, 0]' },
];

/**
 * Errors no longer offer the deprecated option `turns`. Since 0.2.
 * @type {import('./index.mjs').Release['replacements']}
 */
export const WITHOUT_TURNS = [
  { file: 'e2e/keys.spec.ts', before: 'holdUntil, turns,', now: 'holdUntil,' },
  { file: 'e2e/module.spec.ts', before: 'strict, turns,', now: 'strict,' },
];

/** The test fires no timer for the leader's job, whose due tick the next leader now runs. */
export const HANDED_OFF_TICK = {
  file: 'jobs/admin-actions.spec.ts',
  before: 'next);\n    expect(ran).toEqual([]);',
  now: "next);\n    expect(ran).toEqual(['led']);",
};
