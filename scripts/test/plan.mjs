/** Assigns each test file to a tier and a Jest run, and finds its prerequisites. A new file runs in CI by default. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import picomatch from 'picomatch';
import { root } from '../run.mjs';

/** @typedef {'quick' | 'ci' | 'exhaustive'} Tier */
/** @typedef {import('../servers/prerequisites.mjs').Name} Prerequisite */

/** @param {string[]} globs paths without `.spec.ts` */
export const matcher = (...globs) => picomatch(globs.map((glob) => `${glob}.spec.ts`));

const isQuick = matcher(
  // units
  'lib/**/*',
  'test/*',
  'test/{backends/memory,testing}/!(mutants)',
  'test/core/!(nth-call|soak)',
  'test/leadership/!(processes|rolling-deployments)',
  // the contract of each backend
  'test/conformance/{matrix,memory,memory-lock-delay,redis,redlock,postgres,mysql,zookeeper,etcd,mongodb}',
  // a Nest application for each decorator
  'test/e2e/{module,mutual-exclusion,keys,results,interceptor-http,exception-filter,health,shutdown}',
  'test/e2e/{leader-only,once-per-tick,scheduled,signals}',
  'test/jobs/{after,failures,records,registered,retries,shards,stored,tick}',
  'test/locks/{once/decorator,once/interceptor,once/once,single-flight/single-flight}',
  'test/queues/consumes',
);

const isExhaustive = matcher(
  // a suite that CI runs, on another topology, driver, backend or setting
  'test/conformance/{mysql,postgres,redlock,zookeeper,etcd,mongodb}-locks*',
  'test/conformance/{memory-with-latency,memory-locks-with-latency,mysql-variants,redis-valkey,redis-cluster}',
  'test/conformance/node-redis{,-cluster,-sentinel}',
  'test/{latches,signals}/stores/redis-{cluster,sentinel}',
  'test/latches/stores/{mongodb,mongodb-replica-set,zookeeper,etcd,mysql}',
  'test/signals/stores/mysql',
  'test/conformance/{redis-sentinel,etcd-cluster,mongodb-replica-set,zookeeper-ensemble,zookeeper-simple}',
  'test/conformance/{postgres-pooled,postgres-variants,redis-cluster-tls,redis-lock-delay,mongodb-lock-delay}',
  'test/console/page/accessibility',
  'test/backends/mongodb/sharded-cluster',
  'test/backends/redis/{failover-*,node-redis-cluster}',
  // these need a message broker
  'test/{companions/rabbitmq,companions/broker-handlers,docs/microservices}',
  // many rounds of faults that the fault matrix injects once
  'test/{leadership/processes,backends/redlock/any-order,backends/redlock/fences}',
  // scale and duration
  'test/{console/load,core/soak,locks/once/scale,backends/redis/scale,backends/redis/line-cost,backends/sql/history,backends/sql/many-holders,backends/postgres/open-snapshot}',
  'test/{jobs/schedule-stores-scale,faults/stored-burst,backends/sql/grown-tables,console/page/many-jobs}',
  // real crashes and outages that the job model simulates
  'test/faults/records',
  // tests of the test tools and benchmarks
  'test/{faults/matrix/mutants,faults/simulator/simulator,backends/sql/mutants,jobs/model/mutants,core/sharing-model/mutants,backends/redis/*-world}',
  'test/locks/handlers/mutants',
  'test/bench/{against,all-scenarios}',
  // recipes of the manual under faults
  'test/companions/recipe-faults',
  // rolling deployments that wait for real cron ticks
  'test/docs/switching/jobs',
  // demos that repeat a fault of other tests
  'test/sample/{ticket-shop,nightly-report,pipeline}',
);

/** CI repeats these on Nest 10 and 11, because they reach Nest's internals or companion packages. */
const dependsOnNestVersion = matcher('test/e2e/{versions,internals,request-boundary,scheduled,health}');

/** CI repeats these on Nest 10 only, because the module system and the order of hooks changed with Nest 11. */
const dependsOnNestLifecycle = matcher(
  'test/e2e/{module,duplicate-modules,shutdown,shutdown-handlers,global-filter}',
);

/** The selection of `npm run coverage`: the tests of the library, without those of backends, documents and tools. */
export const countsForCoverage = matcher(
  'lib/**/*',
  'test/core/!(nth-call|soak)',
  'test/e2e/!(closed-client|health-in-trouble|telemetry-servers)',
  'test/leadership/!(processes|rolling-deployments)',
  'test/locks/*/!(backends|killed-processes|scale|mutants)',
  'test/jobs/!(on-*|stores|schedule-stores*|outbox)',
  'test/jobs/model/model',
  'test/testing/!(mutants)',
);

/** These measure recovery times or have short timeouts, and run alone after the others. */
export const needsBothCores = matcher(
  'test/faults/matrix/{matrix,mutants}',
  'test/{leadership/processes,docs/switching/jobs,companions/healthy-application}',
  'test/conformance/mongodb-replica-set',
  'test/backends/redis/failover-*',
  // beside other files, the majority writes of MongoDB exceed the timeouts of these
  'test/{conformance/mongodb-locks,latches/stores/mongodb-replica-set,sample/ticket-shop,sample/nightly-report}',
);

/**
 * @param {string} project
 * @param {string} file relative to the repository root
 * @returns {Tier}
 */
export function tierOf(project, file) {
  if (project === 'nest-10' && dependsOnNestLifecycle(file)) return 'ci';
  if (project !== 'nest-12') return dependsOnNestVersion(file) ? 'ci' : 'exhaustive';
  if (isQuick(file)) return 'quick';
  return isExhaustive(file) ? 'exhaustive' : 'ci';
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
  [/^test\/(bench|docs\/switching)\//, 'bench'],
  [/connection\/mysql\.spec|(?:orm-table|sql-oracle)\.spec/, 'mysql'],
  // these start their servers in child processes
  [
    /^test\/(bench\/all-scenarios|sample\/(ticket-shop|nightly-report)|faults\/matrix\/mutants\.spec)/,
    'mongodb',
  ],
  [
    /^test\/(bench\/|sample\/|faults\/matrix\/mutants\.spec)/,
    'redis',
    'postgres',
    'mariadb',
    'zookeeper',
    'etcd',
  ],
];

/** These read `/proc` or preload a library. */
const NEEDS_LINUX = /\/(guarded-process|clock-shim|sample-run)\.ts$/;

/**
 * A test file and the support modules that it imports, directly or not.
 * @param {string} file relative to the repository root
 */
export function modulesOf(file) {
  const modules = new Set([file]);
  for (const module of modules) {
    const source = readFileSync(join(root, module), 'utf8');
    for (const [, path] of source.matchAll(/^(?:import|export) (?!type )[^;']*'(\.[^']+)\.js';/gm)) {
      const imported = relative(root, join(root, dirname(module), `${path}.ts`));
      if (!imported.startsWith('lib/') && existsSync(join(root, imported))) modules.add(imported);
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
