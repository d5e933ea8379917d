/** Edits to released tests that quote the CLI's tables, which now count callers, or a reason code in the log. */

const CLI = 'cli/command-line.spec.ts';

/** @type {import('./index.mjs').Release['replacements']} */
export const HOLDER_DETAILS = [
  {
    file: CLI,
    before: '/ 1$/m.test(people.output)',
    now: String.raw`/^seat:12 .* (1\+|6)( |$)/m.test(people.output)`,
  },
  // the previous test's waiters count for some seconds more if their withdrawal timed out
  {
    file: CLI,
    before: "(await holder.inspect('seat:12'))?.waiting === 1",
    now: "holder.inspect('seat:12').then((lock) => lock?.waiting === 1 && (lock.waitingCallers ?? 1) === 1)",
  },
  { file: CLI, before: 'line.split(/ {2,}/)', now: 'line.split(/ {2,}/).slice(0, 6)' },
  { file: CLI, before: "'WAITING PROCESSES'", now: "'WAITING'" },
  {
    file: CLI,
    before: "expect.stringMatching(/ s$/), '1']",
    now: String.raw`expect.stringMatching(/ s$|^renews$/), expect.stringMatching(/^(1\+|6)$/)]`,
  },
  {
    file: CLI,
    before: String.raw`process\nHELD BY.*\nweb-1 +held +1 +\d+ +\d+ s`,
    now: String.raw`(process|caller)\nHELD BY.*\nweb-1 +held +1 +\d+ +(\d+ s|renews)`,
  },
  {
    file: 'e2e/module.spec.ts',
    before: '`warn: The lock "seat" (fence ${lease.fence}) was lost: gone.`',
    now: 'expect.stringContaining(`warn: The lock "seat" (fence ${lease.fence}) was lost: an operator`)',
  },
  {
    file: 'e2e/shutdown.spec.ts',
    before: 'was lost: shutdown.',
    now: 'was lost: the service was shut down.',
  },
];

/** Release 0.4 called a holder without an `atMost` stuck after 10 s, which was a wrong result. */
export const STUCK_AFTER_TWO_MINUTES = {
  file: 'e2e/holders.spec.ts',
  before: "await checkout[method]('7')",
  now: "await clock.advance(120_000); await checkout[method]('7')",
};
