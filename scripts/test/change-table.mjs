/** The table of `npm run test:changed`: which tests cover which paths. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../run.mjs';

/**
 * A changed path selects the tests of every row that matches it. A path without a row selects everything.
 * @typedef {object} Row
 * @property {string} paths a glob
 * @property {readonly string[]} tests globs of test files as for `matcher`; those of the exhaustive run are left out
 * @property {readonly string[]} [scripts] npm scripts that run after the tests
 */

/** The names that `lib` and `test` both have in a folder. @param {string} folder */
function mirrored(folder) {
  const tested = readdirSync(join(root, 'test', folder));
  return readdirSync(join(root, 'lib', folder)).filter((name) => tested.includes(name));
}

/**
 * Adds the unit tests, and the tests that quote messages, defaults or code from any source folder.
 * @param {string} paths in `lib`
 * @param {...string} tests in `test`
 * @returns {Row}
 */
const source = (paths, ...tests) => ({
  paths: `lib/${paths}`,
  tests: [
    'lib/**/*',
    ...['docs/{defaults,editor-hover,troubleshooting}', 'faults/patches', ...tests].map(
      (glob) => `test/${glob}`,
    ),
  ],
});

/** @type {readonly Row[]} */
export const TABLE = [
  // a feature or backend selects its own folder, and the files that are named after it
  ...mirrored('.')
    .filter((name) => name !== 'backends')
    .map((name) => source(`${name}/**`, `{${name}/**/*,**/*${name}*}`)),
  ...mirrored('backends').map((name) =>
    source(`backends/${name}/**`, `backends/{*,${name}/**/*}`, `**/*${name}*`, 'conformance/{keys,links}'),
  ),

  // the tests of other folders that depend on it
  source('backends/redis/**', 'conformance/redlock', 'locks/call-cost/*'),
  source('{backends/{postgres,mysql},storage,cli}/**', 'storage/*'),
  source('{backends/{postgres,mysql},storage}/**', 'backends/sql/*'),
  source('{core/server,storage/deadlines,jobs,queues,signals,latches}/**', 'faults/late-requests/*'),
  source('backends/memory/**', '{core,testing}/**/*'),
  source('backends/shared/**', '{backends,conformance,storage}/**/*'),
  source(
    '{jobs,leadership,sharding,locks,nest,runtime}/**',
    '{jobs,leadership,sharding}/**/*',
    '**/*{-jobs,schedule*}',
  ),
  source('{queues,signals}/**', '**/{message-handlers.e2e,dead-letters}'),
  source(
    '{*.ts,{module,locks,nest,runtime,core,integrations}/**}',
    '**/*.e2e',
    '{locks,integrations,testing}/**/*',
  ),
  source('{locks,nest,runtime,integrations}/**', '{companions,monitoring}/**/*'),
  source('{core,storage,testing}/**', 'conformance/*'),
  source('core/**', '{backends,faults,jobs,leadership}/**/*'),
  source('storage/**', '{jobs,leadership,sharding,queues,signals,latches}/**/*'),
  { paths: 'lib/{common,spi}/**', tests: ['**/*'] },

  // the models that run it
  source('{core,locks,backends/memory}/**', 'models/sharing/*'),
  source('{jobs,leadership,sharding,locks,nest,runtime,storage}/**', 'models/jobs/*'),

  // documents, alert rules and tools
  {
    paths: '{*.md,docs/**}',
    tests: [
      'test/docs/**/*',
      'test/companions/orms/mikro-orm-recipe',
      'test/testing/docs',
      'test/cli/command-line',
    ],
  },
  {
    paths: 'monitoring/**',
    tests: ['test/monitoring/*', 'test/companions/applications/healthy-application'],
  },
  { paths: 'sample/**', tests: ['test/sample/*'] },
  { paths: 'bench/**', tests: ['test/bench/*'] },
  { paths: 'site/**', tests: [], scripts: ['docs:build'] },
  { paths: 'scripts/test/{change-table.mjs,parts.mjs,plan.mjs,durations.json}', tests: ['test/test-plan'] },
  { paths: 'test/{faults/outages/**,support/network/outage-proxy.ts}', tests: ['test/faults/outages/**/*'] },
  { paths: 'test/compat/**', tests: [], scripts: ['compat'] },
  { paths: 'test/package/**', tests: ['test/package/*'], scripts: ['smoke'] },
  // the static checks cover these
  { paths: 'test/{types/**,models/README.md}', tests: [] },
  { paths: '{scripts/test/mutate.mjs,test/mutation/**}', tests: [] },
];
