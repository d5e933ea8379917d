/** The groups of the API reference. A symbol's source file decides its group, so a new export needs no tag. */

/**
 * @typedef {object} Feature
 * @property {string} folder its folder on the site
 * @property {string} title
 * @property {string} manual the page that explains it, below `docs/`
 * @property {string} [entry] the entry point whose exports it has
 * @property {RegExp} [sources] matches its exports from the root entry point, as `file in lib/#name`
 */

/** @type {Feature} Has the root exports that no other feature claims. */
const LOCKS = { folder: 'locks', title: 'Locks', manual: 'guides/locks' };

/** @type {(folder: string, title: string, manual: string, sources: RegExp) => Feature} */
const ofRoot = (folder, title, manual, sources) => ({ folder, title, manual, sources });
/** @type {(entry: string, title: string, manual: string) => Feature} */
const ofEntry = (entry, title, manual) => ({ folder: entry, title, manual, entry });

/** In reading order. */
export const FEATURES = [
  ofRoot(
    'setup',
    'Module setup',
    'guides/getting-started',
    /^module\/(?!inventory)|^core\/input\/settings|^common\/(clock|duration)/,
  ),
  LOCKS,
  ofRoot(
    'once-per-key',
    'Once per key',
    'guides/once-per-key',
    /^locks\/once\/|^core\/server\/once|#ClearOnce/,
  ),
  ofRoot('single-flight', 'Single flight', 'guides/single-flight', /^locks\/single-flight\//),
  ofRoot(
    'transactions',
    'Transactions and fencing',
    'guides/transactions',
    /^(core|integrations)\/.*(transaction|fence)/,
  ),
  ofRoot('jobs', 'Jobs', 'guides/cron-jobs', /^jobs\//),
  ofRoot('leader-election', 'Leader election', 'guides/leader-election', /^leadership\//),
  ofRoot('sharding', 'Sharding', 'reference/sharding', /^sharding\//),
  ofEntry('queues', 'Queues', 'reference/queues'),
  ofEntry('signals', 'Signals', 'reference/signals'),
  ofEntry('latches', 'Latches, barriers, counters', 'reference/latches'),
  ofRoot('errors', 'Errors', 'reference/troubleshooting', /^common\/errors|exception/),
  ofEntry('testing', 'Testing', 'guides/testing'),
  ofRoot(
    'monitoring',
    'Holders, health and events',
    'guides/monitoring',
    /^(module\/inventory|nest\/discovery|spi)\/|^(core|common)\/(holder|health|telemetry\/(events|census))/,
  ),
  ofEntry('terminus', 'Terminus', 'reference/metrics'),
  ofEntry('opentelemetry', 'OpenTelemetry', 'reference/metrics'),
  ofEntry('console', 'Console', 'reference/console'),
  ofEntry('redis', 'Redis and Redlock', 'backends/redis'),
  ofEntry('postgres', 'PostgreSQL', 'backends/postgres'),
  ofEntry('mysql', 'MySQL', 'backends/mysql'),
  ofEntry('mongodb', 'MongoDB', 'backends/mongodb'),
  ofEntry('zookeeper', 'ZooKeeper', 'backends/zookeeper'),
  ofEntry('etcd', 'etcd', 'backends/etcd'),
  ofRoot('memory', 'Memory backend', 'guides/testing', /^backends\/memory\//),
  ofEntry('backend', 'Custom backends', 'backends/custom'),
];

/** The methods of `LockService` through which a feature is used, by its folder. */
export const SERVICE_METHODS = new Map([
  ['once-per-key', ['once', 'inspectOnce', 'clearOnce']],
  ['single-flight', ['singleFlight']],
  ['monitoring', ['inspect', 'contention', 'health']],
]);

/** What a new user needs first, which opens the overview. */
export const FIRST_STEPS = [
  ['Set up the module', 'LockModule'],
  ['Run a method on one instance at a time', 'Locked'],
  ['Lock a block of code, or fill a cache once', 'LockService'],
  ['Handle a request or webhook once', 'OncePerKey'],
  ['Run a cron job on one instance', 'OncePerTick'],
  ['Keep something running on the leader', 'OnElected'],
  ['Answer a busy key with HTTP 409', 'LockExceptionFilter'],
  ['Test without a server', 'LockTestingModule'],
];

/**
 * @param {string} entry the entry point that exports a symbol
 * @param {string} source the file in `lib/` that declares it, and its name: `core/input/options.ts#LockOptions`
 * @returns {Feature}
 */
export function featureOf(entry, source) {
  if (entry === 'index') return FEATURES.find(({ sources }) => sources?.test(source)) ?? LOCKS;
  const feature = FEATURES.find((one) => one.entry === entry);
  if (!feature) throw new Error(`The entry point "${entry}" needs a feature in site/api/features.mjs.`);
  return feature;
}
