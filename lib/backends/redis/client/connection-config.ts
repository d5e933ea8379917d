/** Normalizes and validates the URL and options passed to `redis()`. */
import { LockConfigurationError } from '../../../common/errors/errors.js';
import { ignoredByDriver, ignoredOptions } from '../../shared/connection/ignored-options.js';
import type { ConnectionDiagnostics } from '../../shared/connection/connection-diagnostics.js';
import {
  checkEndpoint,
  checkUrl,
  isSet,
  resolveConnection,
  type AddressSyntax,
  type ConnectionConfig,
  type DriverOptions,
} from '../../shared/connection/connection-options.js';
import {
  isUrlObject,
  parametersOf,
  splitUrl,
  withoutParameters,
} from '../../shared/connection/connection-string.js';
import { withoutUnusableCredentials } from '../../shared/connection/credential-options.js';
import { normalizeOptions, normalizeUrl } from './normalize-address.js';
import { nodeUrlsOf, sentinelOptionsOf, topologyOf } from './topology-url.js';

const SYNTAX: AddressSyntax<'redis'> = {
  factory: 'redis',
  example: 'redis://user:password@host:6379',
  foreignSchemes: /^(?!(?:redis|valkey)s?(?:\+cluster|\+sentinel)?$|unix$)/,
  // A socket path, a port, or [credentials@]host[:port].
  schemeless: /^(?:\/|(?:[^/]*@)?(?:[\w.-]+|\[[\da-f:.]+\]|(?=:\d))(?::\d+)?(?:[/?]|$))/i,
  urlOptions: ['url', 'uri', 'connectionString'],
  yieldsToHost: (name) => name === 'connectionString',
};

/** The options that decide where the locks are. */
const LOCATION: readonly string[] = ['host', 'port', 'path', 'db', 'keyPrefix', 'name'];
const CREDENTIALS = ['username', 'password'];
/** The options that a cluster client only reads from `redisOptions`. */
const NODE_OPTIONS = [...CREDENTIALS, 'tls'];
/** A cluster client skips these too, but works without them. */
const NODE_TUNING = [
  'commandTimeout',
  'connectionName',
  'connectTimeout',
  'family',
  'keepAlive',
  'socketTimeout',
];

/** The normalized arguments of `redis()`, or a node of `redlock()`. */
export interface RedisConfig extends ConnectionConfig {
  /** Credentials from the options, which take precedence over those in the URL. */
  readonly login?: DriverOptions;
}

/** @throws LockConfigurationError if ioredis would ignore part of the address */
export function redisConfig(target: unknown, more?: object): RedisConfig {
  const config = expandTopology(resolveConnection(SYNTAX, target, more));
  const { diagnostics } = config;
  const options: DriverOptions = normalizeOptions(checkNodes(config.options, diagnostics));
  diagnostics.warn(...ignoredInTopology(options));
  dropBlankDatabase(config.url ?? '', options, diagnostics);
  const { hosts, userInfo } = splitUrl(config.url ?? '');
  const hasEndpoint = ['host', 'path', 'sentinels', 'cluster', 'Connector'].some((name) => options[name]);
  if (!hasEndpoint && /^:?\d*$/.test(hosts) && !/^(?:\/|unix:)|[?&](?:path|host)=/.test(config.url ?? ''))
    diagnostics.noteMissingHost();
  if (config.url === undefined) return { url: undefined, options, diagnostics };

  const url = withoutParameters(
    normalizeUrl(config.url),
    (name) => isSet(options[name]) && ![...LOCATION, ...CREDENTIALS].includes(name),
  );
  warnOfIgnored(url, options, diagnostics);
  const login = pick(options, CREDENTIALS);
  const hasCredentials = userInfo !== '' || CREDENTIALS.some((name) => parametersOf(url).has(name));
  return { url, options, diagnostics, ...(hasCredentials && Object.keys(login).length > 0 && { login }) };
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

/** The URL decides the location: an idle Redis database does not show whether running processes lock there. */
function warnOfIgnored(url: string, options: DriverOptions, diagnostics: ConnectionDiagnostics): void {
  const { scheme, hosts, path } = splitUrl(url);
  const parameters = parametersOf(url);
  const [, host, port] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(hosts) ?? [];
  const inUrl: DriverOptions = { host, port, db: scheme && /^\/(\d+)/.exec(path)?.[1] };
  for (const [name, value] of Object.entries(pick(options, LOCATION))) {
    const effective = inUrl[name] || parameters.get(name);
    if (effective && effective !== String(value))
      diagnostics.warn(
        `redis() ignores \`${name}\`, because the URL has another value and running instances may hold locks there. Remove the option; to move the locks, stop all instances and change the URL.`,
      );
  }
  if (scheme !== 'rediss' && !options['tls'] && /^(?:true|1)$/i.test(parameters.get('ssl') ?? ''))
    diagnostics.warn(
      'The Redis connection is not encrypted, because ioredis ignores ssl=true. Use rediss://.',
    );
}

function pick(options: DriverOptions, names: readonly string[]): DriverOptions {
  return Object.fromEntries(
    names.filter((name) => isSet(options[name])).map((name) => [name, options[name]]),
  );
}
