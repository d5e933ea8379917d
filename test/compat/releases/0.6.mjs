import previous from './0.5.mjs';

/** @type {import('./index.mjs').Release} */
export default {
  version: '0.6',
  commit: '4ee0c32e',
  project: 'tsconfig.build.json',
  generator: 'scripts/build/embed-scripts.mjs',
  entries: previous.entries,
  excluded: [],
  // these only let its programs compile against the public declarations
  replacements: previous.replacements.map((edit) => ({
    ...edit,
    file: edit.file.replace(/^e2e\/(.+)\.spec/, 'module/$1.e2e.slow.spec'),
  })),
  changes: [
    {
      file: 'jobs/wait-for-completion.slow.spec.ts',
      titles: ['does not hold up the other jobs of its group silently'],
      note: 'catches up a tick that a `waitForCompletion` run has held up',
    },
    {
      file: 'backends/sql/connection-gate.slow.spec.ts',
      titles: ['tries one connection every 8 s while the server stalls logins'],
      note: 'Stalled logins are retried a second apart, without backoff',
    },
    {
      file: 'backends/sql/connection-gate.slow.spec.ts',
      titles: ['tries one connection every 8 s while the server blocks everything'],
      internal: 'the flag with which a session check enters ConnectionGate, and the backoff of those checks',
    },
    {
      file: 'backends/sql/connection-gate.slow.spec.ts',
      titles: ['leaves twice the pool size of sessions behind blocked writes'],
      internal: 'the flag with which a session check enters ConnectionGate',
    },
    {
      file: 'backends/{sql/connection-limit,postgres/start}{,.slow}.spec.ts',
      titles: [
        'the pool grows once the limit is raised',
        'needs three connections, and two when the locks were idle',
      ],
      note: 'A short burst does not open a connection for each request',
    },
    {
      file: 'core/request-lanes.spec.ts',
      titles: [
        'wait longer than callTimeout while the server responds',
        'are never sent after they have timed out in the queue',
      ],
      note: 'one feature uses at most eight connections of the default pool',
    },
    {
      file: 'locks/bare-placeholders.slow.spec.ts',
      titles: ["a guard's field precedes the route parameter"],
      note: 'logs one warning when a request field hides a route parameter',
    },
    {
      file: 'locks/handlers/interceptor-http.e2e.spec.ts',
      titles: ['ends an Observable and releases its lock', 'releases the lock of an undeclared Observable'],
      note: "A handler's Observable keeps its lock after a timeout interceptor has responded",
    },
  ],
};
