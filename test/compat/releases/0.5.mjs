import previous from './0.4.mjs';

const CUT_OBSERVABLE = 'An Observable that is unsubscribed before its end frees its once-per-key key';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.5',
  commit: '6e49fc14',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  // these two only let its programs compile against the public declarations
  excluded: previous.excluded.filter(({ file }) => file.startsWith('e2e/')),
  replacements: previous.replacements.filter(({ now }) => now.includes('as object')),
  changes: [
    {
      file: 'backends/mysql/pools.spec.ts',
      titles: ['when mysql2 cannot send a statement'],
      internal: 'the constructor of ConnectionGate',
    },
    {
      file: 'testing/contract.spec.ts',
      titles: ['covers behaviour', 'begins each name with the numbers', 'neither run nor ruled out'],
      note: 'select them by `id` or `theme`',
    },
    {
      file: 'e2e/mistyped-input.spec.ts',
      titles: ['with the template order:<id> is reported'],
      note: '`<id>` reads the route parameter',
    },
    {
      file: 'locks/once/abandoned-requests.spec.ts',
      titles: [
        'remote work that never answers is given up',
        'the client ends server-sent events',
        "the client ends a gateway's stream",
        'a silent Observable that a handler returns after the time limit',
        'the guards of one handler wait for one time limit together',
      ],
      note: CUT_OBSERVABLE,
    },
    {
      file: 'locks/handlers/differential.spec.ts',
      titles: ['server-sent events', 'a gateway', 'server-streaming gRPC', 'bidirectional gRPC'].flatMap(
        (transport) =>
          [
            '@OncePerKey',
            'OncePerKeyInterceptor',
            '@Locked above @OncePerKey',
            'LockInterceptor and @OncePerKey',
          ].map((setup) => `${transport} a handler behaves as in plain Nest with ${setup}`),
      ),
      note: CUT_OBSERVABLE,
    },
    {
      file: 'jobs/{dropped-retries,handler-slots,user-code}.spec.ts',
      titles: [
        'is reported if it crashed after its time was replaced',
        'need not be free for a crash to be reported',
        'a job under @JobHandler that kills its process',
      ],
      note: 'is retried or reported within 45 s instead of 25 s',
    },
  ],
};
