/** Assigns each test file to a tier and a Jest run, and finds its prerequisites. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import picomatch from 'picomatch';
import { root } from '../run.mjs';

/** @typedef {'quick' | 'ci' | 'exhaustive'} Tier */
/** @typedef {import('../servers/prerequisites.mjs').Name} Prerequisite */

/** @param {string[]} globs paths without the tier and `.spec.ts` */
export const matcher = (...globs) => picomatch(globs.map((glob) => `${glob}{,.slow,.exhaustive}.spec.ts`));

/** CI repeats these on Nest 10 and 11, because they reach Nest's internals or companion packages. */
const dependsOnNestVersion = matcher(
  '**/{versions,internals,hook-order,request-boundary,scheduled,health,application-stores,middleware-errors,streamed-routes,stream-producers,stream-boundaries}.e2e',
);

/** CI repeats these on Nest 10 only, because the module system, the order of hooks and guards changed with Nest 11. */
const dependsOnNestLifecycle = matcher(
  '**/{module,duplicate-modules,shutdown,shutdown-handlers,supplied-client,global-filter,undeclared-observables}.e2e',
);

/** The canaries, and the tests of features that use the private members or the hook order of another library. */
export const INTERNALS_TESTS = [
  '**/{*-internals,internals.e2e}',
  'lib/{nest/internals,integrations/**}/*',
  'test/{module,nest,integrations,locks/{boundaries,handlers,results}}/*',
  'test/{jobs/run/{once-per-tick.e2e,scheduled-handlers},leadership/leader-only.e2e,locks/scheduled.e2e}',
  'test/backends/{connection/closed-client.e2e,redis/{shared-redis-client.e2e,traced-client},sql/supplied-sessions}',
  'test/companions/*/{bullmq,cqrs,error-tracker,event-emitter,graphql,graphql-boundary,nestjs-cls,observe,skipped-enhancers}',
  'test/companions/*/{orm-{discovery,hidden-clients,queue,table},call-shapes,typeorm-*,worker-transactions}',
];

const dependsOnInternals = matcher(...INTERNALS_TESTS);

/** The backend contract, once for each driver. ZooKeeper needs no driver. */
const isDriverContract = matcher('test/conformance/{redis,node-redis,postgres,mysql,mongodb,etcd}');

/** Of those, the ones that are repeated on Nest 10 and 11. */
const dependsOnNestInternals = matcher('test/{module,nest}/*', 'test/locks/handlers/differential');

/**
 * The selection of `npm run test:newest`.
 * @param {string} project
 * @param {string} file relative to the repository root
 */
export function checksInternals(project, file) {
  if (isDriverContract(file)) return project === 'nest-12';
  if (!dependsOnInternals(file) || tierOf('nest-12', file) === 'exhaustive') return false;
  return tierOf(project, file) !== 'exhaustive' || dependsOnNestInternals(file);
}

/** The selection of `npm run coverage`: the tests of the library, without those of backends, documents and tools. */
export const countsForCoverage = picomatch(
  ['lib/**', 'test/{core,leadership,sharding,testing}/*', 'test/{jobs,locks,models/jobs}/**', '**/*.e2e.*'],
  {
    ignore: [
      '**/*.exhaustive.*',
      '**/{mutants,nth-call,rolling-deployments,closed-client,telemetry-servers,backends,killed-processes}.*',
      'test/jobs/*/{on-*,stores,schedule-stores*,outbox}.*',
    ],
  },
);

/** These measure recovery times or have short timeouts, and run alone after the others. */
export const needsBothCores = matcher(
  'test/faults/matrix/{matrix,mutants}',
  'test/faults/{stalls/stalls,outages/outages}',
  'test/{leadership/processes,docs/switching/jobs,companions/applications/healthy-application}',
  'test/conformance/mongodb-replica-set',
  'test/backends/redis/failover-*',
  // beside other files, the majority writes of MongoDB exceed the timeouts of these
  'test/{conformance/mongodb-locks,latches/stores/mongodb-replica-set,sample/ticket-shop,sample/nightly-report}',
  'test/jobs/stored/stored-burst',
);

/**
 * @param {string} project
 * @param {string} file relative to the repository root
 * @returns {Tier}
 */
export function tierOf(project, file) {
  if (project === 'nest-10' && dependsOnNestLifecycle(file)) return 'ci';
  if (project !== 'nest-12') return dependsOnNestVersion(file) ? 'ci' : 'exhaustive';
  if (file.endsWith('.exhaustive.spec.ts')) return 'exhaustive';
  return file.endsWith('.slow.spec.ts') ? 'ci' : 'quick';
}

/** @type {readonly [RegExp, ...Prerequisite[]][]} */
const PREREQUISITES = [
  [/^test\/support\/servers\/redis-server/, 'redis'],
  [/^test\/support\/servers\/valkey-server/, 'valkey'],
  [/^test\/support\/servers\/postgres-server/, 'postgres'],
  [/^test\/support\/servers\/pgbouncer/, 'pgbouncer'],
  [/^test\/support\/servers\/mariadb-server/, 'mariadb'],
  [/^test\/support\/servers\/zookeeper-server/, 'zookeeper'],
  [/^test\/support\/servers\/etcd-server/, 'etcd'],
  [/^test\/support\/servers\/mongodb-server/, 'mongodb'],
  [/^test\/support\/servers\/prom(etheus-server|tool)/, 'prometheus'],
  [/^test\/support\/servers\/rabbitmq-server/, 'rabbitmq'],
  [/^test\/support\/servers\/message-brokers/, 'nats', 'mqtt', 'brokers'],
  [/^test\/support\/apps\/browser/, 'chromium'],
  [/^test\/support\/servers\/clock-shim/, 'compiler'],
  [/^test\/(companions\/|docs\/(microservices|snippets|guides))/, 'companions'],
  [/^test\/companions\/tracing\/error-tracker\.\w+\.spec/, 'nest-10'],
  [/^test\/companions\/transactions\/orm-table\.\w+\.spec/, 'mikro-orm-7'],
  [/^test\/(bench|docs\/switching)\//, 'bench'],
  [/connection\/mysql\.\w+\.spec|(?:orm-table|sql-oracle|stalls\/stalls)\.\w+\.spec/, 'mysql'],
  // these start their servers in child processes
  [/^test\/faults\/outages\/run-process/, 'redis', 'postgres'],
  [
    /^test\/(bench\/all-scenarios|sample\/(ticket-shop|nightly-report)|faults\/matrix\/mutants\.\w+\.spec)/,
    'mongodb',
  ],
  [
    /^test\/(bench\/|sample\/|faults\/matrix\/mutants\.\w+\.spec)/,
    'redis',
    'postgres',
    'mariadb',
    'zookeeper',
    'etcd',
  ],
];

/** These read `/proc` or preload a library. */
const NEEDS_LINUX = /\/(guarded-process|clock-shim|sample-run|outages\/run-process)\.ts$/;

/**
 * A test file and the support modules that it imports, directly or not.
 * @param {string} file relative to `base`
 */
export function modulesOf(file, base = root) {
  const modules = new Set([file]);
  for (const module of modules) {
    const source = readFileSync(join(base, module), 'utf8');
    for (const [, path] of source.matchAll(/^(?:import|export) (?!type )[^;']*'(\.[^']+)\.js';/gm)) {
      const imported = join(dirname(module), `${path}.ts`);
      if (!imported.startsWith('lib/') && existsSync(join(base, imported))) modules.add(imported);
    }
  }
  return modules;
}

/**
 * @param {string} file relative to the repository root
 * @param {string} [project]
 * @returns {Prerequisite[]}
 */
export function prerequisitesOf(file, project, platform = process.platform) {
  const modules = [...modulesOf(file)];
  if (platform !== 'linux' && modules.some((module) => NEEDS_LINUX.test(module))) return ['linux'];
  const needs = PREREQUISITES.flatMap(([pattern, ...names]) =>
    modules.some((module) => pattern.test(module)) ? names : [],
  );
  return project === 'nest-10' ? [...needs, 'nest-10'] : needs;
}
