/** The table of `npm run test:changed`: which tests cover which paths. */

/**
 * A changed path selects the tests of every row that matches it. A path without a row selects everything.
 * @typedef {object} Row
 * @property {string} paths a glob
 * @property {readonly string[]} tests globs of test files without `.spec.ts`; those of the exhaustive run are left out
 * @property {readonly string[]} [scripts] npm scripts that run after the tests
 */

/**
 * The unit tests, and the tests that quote messages, defaults or code from any source folder.
 * @param {...string} tests
 */
const source = (...tests) => [
  'lib/**/*',
  'test/docs/{defaults,troubleshooting}',
  'test/faults/patches',
  ...tests,
];

/**
 * The backend's own folder, its contract, and the suites of features that are named after it.
 * @param {string} name
 * @param {...string} tests
 */
const backend = (name, ...tests) =>
  source(
    `test/backends/${name}/*`,
    `test/**/*${name}*`,
    'test/backends/*',
    'test/conformance/{keys,links}',
    ...tests,
  );

const SQL = ['test/backends/sql/*', 'test/sql/*'];
const JOBS = [
  'test/jobs/**/*',
  'test/e2e/{idle-jobs,leader-only,once-per-tick,scheduled}',
  'test/testing/*-jobs',
];
const APPLICATIONS = ['test/e2e/*', 'test/locks/**/*'];

/** @type {readonly Row[]} */
export const TABLE = [
  // backends, with their Lua scripts and SQL routines
  {
    paths: 'lib/backends/redis/**',
    tests: backend('redis', 'test/conformance/redlock', 'test/locks/call-cost/*'),
  },
  { paths: 'lib/backends/redlock/**', tests: backend('redlock') },
  { paths: 'lib/backends/postgres/**', tests: backend('postgres', ...SQL) },
  { paths: 'lib/backends/mysql/**', tests: backend('mysql', ...SQL) },
  { paths: 'lib/backends/mongodb/**', tests: backend('mongodb') },
  { paths: 'lib/backends/zookeeper/**', tests: backend('zookeeper') },
  { paths: 'lib/backends/etcd/**', tests: backend('etcd') },
  { paths: 'lib/backends/memory/**', tests: backend('memory', 'test/{core,testing}/**/*') },
  { paths: 'lib/backends/shared/**', tests: source('test/{backends,conformance,sql}/**/*') },

  // features, with their stores
  { paths: 'lib/jobs/**', tests: source(...JOBS, 'test/{cli,console}/jobs', 'test/console/schedules') },
  { paths: 'lib/{leadership,sharding}/**', tests: source(...JOBS, 'test/leadership/*') },
  {
    paths: 'lib/queues/**',
    tests: source('test/queues/*', 'test/e2e/message-handlers', 'test/cli/dead-letters'),
  },
  { paths: 'lib/signals/**', tests: source('test/signals/**/*', 'test/e2e/{signals,message-handlers}') },
  { paths: 'lib/latches/**', tests: source('test/latches/**/*') },
  { paths: 'lib/console/**', tests: source('test/console/**/*', 'test/companions/console') },
  { paths: 'lib/cli/**', tests: source('test/cli/*', 'test/sql/printed-schema') },
  { paths: 'lib/testing/**', tests: source('test/{testing,conformance}/*', 'test/e2e/testing-module') },
  { paths: 'lib/integrations/**', tests: source('test/{companions,monitoring}/*', 'test/e2e/*') },

  // shared layers
  { paths: 'lib/{index.ts,module/**}', tests: source(...APPLICATIONS, 'test/testing/*') },
  { paths: 'lib/{locks,nest,runtime}/**', tests: source(...APPLICATIONS, ...JOBS, 'test/companions/*') },
  { paths: 'lib/compat/**', tests: source('test/e2e/copies'), scripts: ['compat'] },
  { paths: 'lib/core/**', tests: source(...APPLICATIONS, 'test/{core,conformance,faults,leadership}/**/*') },
  { paths: 'lib/storage/**', tests: source(...SQL, 'test/{jobs,queues,signals,latches,conformance}/**/*') },
  { paths: 'lib/{common,spi}/**', tests: ['**/*'] },

  // documents, alert rules and tools
  {
    paths: '{*.md,docs/**}',
    tests: [
      'test/docs/**/*',
      'test/companions/mikro-orm-recipe',
      'test/testing/docs',
      'test/cli/command-line',
    ],
  },
  { paths: 'monitoring/**', tests: ['test/monitoring/*', 'test/companions/healthy-application'] },
  { paths: 'sample/**', tests: ['test/sample/*'] },
  { paths: 'bench/**', tests: ['test/bench/*'] },
  { paths: 'site/**', tests: [], scripts: ['docs:build'] },
  { paths: 'scripts/test/{change-table.mjs,plan.mjs,durations.json}', tests: ['test/test-plan'] },
  { paths: 'test/compat/**', tests: [], scripts: ['compat'] },
  { paths: 'test/package/**', tests: ['test/package/*'], scripts: ['smoke'] },
  // the static checks cover these
  { paths: 'test/types/**', tests: [] },
];
