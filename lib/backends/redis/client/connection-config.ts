/** Normalizes and validates the URL and options passed to `redis()`. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import { ignoredByDriver, ignoredOptions } from '../../shared/connection/ignored-options.js';
import type { ConnectionDiagnostics } from '../../shared/connection/connection-diagnostics.js';
import {
  checkEndpoint,
  checkUrl,
  isSet,
  resolveConnection,
  type ConnectionConfig,
  type DriverOptions,
  type DriverSyntax,
} from '../../shared/connection/connection-options.js';
import {
  isUrlObject,
  parametersOf,
  splitUrl,
  withoutParameters,
} from '../../shared/connection/connection-string.js';
import { withoutUnusableCredentials } from '../../shared/connection/credential-options.js';
import { authorityOf, type Place } from '../../shared/connection/place.js';
import type { RedisAddress, RedisOptions } from './redis-client.js';
import { nodeUrlsOf, sentinelOptionsOf, topologyOf } from './topology-url.js';

const SYNTAX: DriverSyntax = {
  factory: 'redis',
  example: 'redis://user:password@host:6379',
  foreignSchemes: /^(?!(?:redis|valkey)s?(?:\+cluster|\+sentinel)?$|unix$)/,
  // A socket path, a port, or [credentials@]host[:port].
  schemeless: /^(?:\/|(?:[^/]*@)?(?:[\w.-]+|\[[\da-f:.]+\]|(?=:\d))(?::\d+)?(?:[/?]|$))/i,
  urlOptions: ['url', 'uri', 'connectionString'],
  redundantUrlOptions: ['connectionString'],
  placeInUrl,
  placeOptions: {
    host: ['sentinels', 'path', 'host'],
    port: ['sentinels', 'port'],
    database: ['db'],
    'key prefix': ['keyPrefix'],
    primary: ['name'],
  },
  defaultPlace: { host: 'localhost', port: 6379, database: 0 },
};

const PLACE_OPTIONS = Object.values(SYNTAX.placeOptions).flat();
/** The options that a cluster client only reads from `redisOptions`. */
const NODE_OPTIONS = ['username', 'password', 'tls'];
/** A cluster client skips these too, but works without them. */
const NODE_TUNING = [
  'commandTimeout',
  'connectionName',
  'connectTimeout',
  'family',
  'keepAlive',
  'socketTimeout',
];

/** ioredis ignores these options and silently uses its defaults. */
const NODE_REDIS_OPTIONS = ['socket', 'database'];

const ONE_DATABASE =
  'a cluster only has database 0: omit the number, and use the lock prefix to separate applications.';

/**
 * Normalizes the arguments of `redis()`, or a node of `redlock()`.
 *
 * @throws LockConfigurationError if they name different places, or ioredis would ignore part of the address
 */
export function redisConfig(target: unknown, more?: object): ConnectionConfig {
  const config = expandTopology(resolveConnection(SYNTAX, target, more));
  const { diagnostics } = config;
  const options: DriverOptions = normalizeOptions(checkNodes(config.options, diagnostics));
  diagnostics.warn(...ignoredInTopology(options));
  dropBlankDatabase(config.url ?? '', options, diagnostics);
  const { hosts } = splitUrl(config.url ?? '');
  const hasEndpoint = ['host', 'path', 'sentinels', 'cluster', 'Connector'].some((name) => options[name]);
  if (!hasEndpoint && /^:?\d*$/.test(hosts) && !/^(?:\/|unix:)|[?&](?:path|host)=/.test(config.url ?? ''))
    diagnostics.noteMissingHost();
  if (config.url === undefined) return { url: undefined, options, diagnostics };

  // ioredis would prefer the parameter to the option. Those that name the place agree, unless the option is blank.
  const url = withoutParameters(
    normalizeUrl(config.url),
    (name) => isSet(options[name]) && !PLACE_OPTIONS.includes(name),
  );
  const asksForTls = /^(?:true|1)$/i.test(parametersOf(url).get('ssl') ?? '');
  if (asksForTls && splitUrl(url).scheme !== 'rediss' && !options['tls'])
    diagnostics.warn(
      'The Redis connection is not encrypted, because ioredis ignores ssl=true. Use rediss://.',
    );
  return { url, options, diagnostics };
}

/** Follows ioredis, which also reads a bare port, and takes the path of any other scheme for a socket. */
function placeInUrl(url: string): Place {
  if (/^\d+$/.test(url)) return { port: url };
  const { host, port, path } = authorityOf(url);
  const query = parametersOf(url);
  const isSentinel = topologyOf(url) === 'sentinel';
  const hasSocket = path !== '' && !/^(?:(?:redis|valkey)[\w+]*:)?\/\//.test(withScheme(url));
  const database = (!hasSocket && !isSentinel && path.replace(/\/$/, '')) || query.get('db');
  return {
    host: [hasSocket ? `/${path}` : query.get('path'), ...host, query.get('host')],
    port: port.some(Boolean) ? port : query.get('port'),
    database,
    'key prefix': query.get('keyPrefix'),
    primary: isSentinel ? path : query.get('name'),
  };
}

function expandTopology(config: ConnectionConfig): ConnectionConfig {
  const { url, options, diagnostics } = config;
  if (url === undefined) return config;
  if (options['cluster'])
    throw new LockConfigurationError(
      'redis() received both a URL and `cluster`; pass only the cluster addresses, as in redis({ cluster: [url] }).',
    );
  const expanded = (all: DriverOptions): ConnectionConfig => ({ url: undefined, options: all, diagnostics });
  const topology = topologyOf(url);
  if (topology === 'sentinel')
    return expanded({ ...sentinelOptionsOf(url), ...pick(options, Object.keys(options)) });
  if (topology !== 'cluster') return config;
  const redisOptions = { ...pick(options, NODE_OPTIONS), ...(options['redisOptions'] as object | undefined) };
  return expanded({ ...options, cluster: nodeUrlsOf(url), redisOptions });
}

/** Checks the addresses of cluster nodes and Sentinels. */
function checkNodes(given: DriverOptions, diagnostics: ConnectionDiagnostics): DriverOptions {
  const check = (node: unknown): unknown => {
    if (typeof node === 'string' || isUrlObject(node)) return checkUrl(SYNTAX, node, diagnostics);
    const endpoint = typeof node === 'object' && node !== null ? checkEndpoint(node, diagnostics) : undefined;
    if (!endpoint?.['host'] && !endpoint?.['path']) diagnostics.noteMissingHost();
    return endpoint ?? node;
  };
  const options = { ...given };
  for (const name of ['cluster', 'sentinels'])
    if (options[name]) options[name] = [options[name]].flat().map(check);
  if ([options['sentinels']].flat().some((node) => typeof node === 'string'))
    diagnostics.suspect('`sentinels` takes { host, port } objects, not strings');
  const nodeOptions = withoutUnusableCredentials(options['redisOptions'] ?? {}, diagnostics);
  if (options['redisOptions']) options['redisOptions'] = nodeOptions;
  for (const name of options['cluster'] ? [...NODE_OPTIONS, ...NODE_TUNING] : [])
    if (options[name] && !nodeOptions[name])
      diagnostics.warn(`redis() ignores \`${name}\` beside \`cluster\`. Move it into \`redisOptions\`.`);
  return options;
}

/** Names the options that only another topology reads, and the foreign ones among those of a cluster's nodes. */
function ignoredInTopology({ cluster, sentinels, Connector, name, redisOptions }: DriverOptions): string[] {
  const ofName = (): string =>
    'It names the primary beside `sentinels`. To name a lock service, pass it to LockModule.';
  const ofNodes = (): string => 'It applies only beside `cluster`; pass its options directly.';
  return [
    ...(sentinels || Connector ? [] : ignoredOptions('redis', { name }, ofName)),
    ...(cluster
      ? ignoredByDriver('redis', redisOptions as object | undefined, ' in `redisOptions`')
      : ignoredOptions('redis', { redisOptions }, ofNodes)),
  ];
}

function dropBlankDatabase(url: string, options: DriverOptions, diagnostics: ConnectionDiagnostics): void {
  if (options['db'] !== '') return;
  delete options['db'];
  if (options['cluster'] || /^\/\d/.test(splitUrl(url).path) || parametersOf(url).has('db')) return;
  diagnostics.warn(
    'db is blank, so the locks are in Redis database 0, which other environments may share. Set it to a number, or omit it.',
  );
}

/**
 * ioredis would read `valkey://` as a path, `REDISS://` as plain TCP and a non-numeric database as 0.
 *
 * @throws LockConfigurationError if the database number is invalid
 */
function normalizeUrl(given: string, inCluster = false): string {
  const url = withScheme(given);
  const [, secure, database = ''] = /^(?:redis|valkey)(s?):\/\/[^/?#]*\/?([^?#]*)/i.exec(url) ?? [];
  if (secure === undefined) return url;
  // With an @ this is the rest of a password, which the URL check reports.
  if (!/^\d*\/?$|@/.test(database)) {
    throw new LockConfigurationError(
      'The URL passed to redis() ends in an invalid database number: use the form redis://host:6379/2, or { path } for a Unix socket.',
    );
  }
  if (inCluster && Number(database.replace('/', '')))
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  return url.replace(/^\w+/, `redis${secure.toLowerCase()}`);
}

/** ioredis would take the database of `host:6379/2` for a socket path. */
function withScheme(url: string): string {
  return /^[^/]*[^/:]\/\d+(?:\?|$)/.test(url) ? `redis://${url}` : url;
}

function normalizeOptions(given?: object): RedisOptions {
  const options: RedisOptions = { ...given };
  const foreign = NODE_REDIS_OPTIONS.find((name) => options[name] !== undefined);
  if (foreign) {
    throw new LockConfigurationError(
      `redis() has no option ${foreign}: use redis(url, options), or host, port and db.`,
    );
  }
  const { cluster, db, redisOptions } = options;
  // ioredis would select it anyway and crash the process with an unhandled rejection.
  if (Number.isNaN(Number(db ?? 0)))
    throw new LockConfigurationError(`db is ${show(db)}; pass a database number to redis(), or omit it.`);
  if (!cluster) return options;
  if (db || (redisOptions as RedisOptions | undefined)?.db)
    throw new LockConfigurationError(`redis(): ${ONE_DATABASE}`);
  const normalize = (node: RedisAddress): RedisAddress =>
    typeof node === 'string' ? normalizeUrl(node, true) : node;
  return { ...options, cluster: [cluster].flat().map(normalize) };
}

function pick(options: DriverOptions, names: readonly string[]): DriverOptions {
  return Object.fromEntries(
    names.filter((name) => isSet(options[name])).map((name) => [name, options[name]]),
  );
}
