/** Translates the arguments of `redis()`, which follow ioredis, into node-redis options. */
import { BackendError } from '../../../../spi/backend-error.js';
import { credentialsOf, parametersOf, splitUrl } from '../../../shared/connection/connection-string.js';
import type { RedisAddress, RedisOptions, ServerAddress } from '../redis-client.js';
import type { NodeRedisOptions, NodeRedisSentinelOptions } from './node-redis-client.js';

const SERVER_OPTIONS = [
  'host',
  'port',
  'path',
  'username',
  'password',
  'db',
  'tls',
  'keyPrefix',
  'connectTimeout',
  'connectionName',
  'family',
];
const SENTINEL_OPTIONS = [
  ...SERVER_OPTIONS,
  'sentinels',
  'name',
  'sentinelUsername',
  'sentinelPassword',
  'sentinelTLS',
  'enableTLSForSentinelMode',
];
const CLUSTER_OPTIONS = ['cluster', 'redisOptions', 'keyPrefix', 'username', 'password', 'tls'];

/** The same as for ioredis. */
const CONNECT_TIMEOUT_MS = 5000;
const NODE_CONNECT_TIMEOUT_MS = 2000;

export interface ClusterOptions {
  readonly seeds: readonly ServerAddress[];
  readonly nodeOptions: NodeRedisOptions;
  readonly keyPrefix: string;
}

/** The options for a single server. Precedence, as with ioredis: `login`, the URL, the options. */
export function serverOptions(
  url: string | undefined,
  options: RedisOptions,
  login: object,
): NodeRedisOptions {
  assertSupported(options, SERVER_OPTIONS);
  const all: RedisOptions = { connectTimeout: CONNECT_TIMEOUT_MS, ...merge(url, options), ...login };
  const { host, port, path, keyPrefix } = all;
  const address = path ? { path } : { host: host || 'localhost', port: Number(port || 6379) };
  return { ...connectionOptions(all, address), ...(keyPrefix && { keyPrefix }) };
}

export function sentinelOptions(
  url: string | undefined,
  options: RedisOptions,
  login: object,
): Required<Omit<NodeRedisSentinelOptions, 'nodeAddressMap'>> {
  assertSupported(options, SENTINEL_OPTIONS);
  const all: RedisOptions = { ...merge(url, options), ...login };
  const { name = '', sentinels = [], keyPrefix = '', tls, ...others } = all;
  const { sentinelUsername, sentinelPassword, sentinelTLS }: Record<string, unknown> = all;
  const sentinel = {
    username: sentinelUsername,
    password: sentinelPassword,
    tls: sentinelTLS,
  } as RedisOptions;
  return {
    name,
    sentinelRootNodes: sentinels.map(({ host = 'localhost', port = 26_379 }) => ({ host, port })),
    sentinelClientOptions: connectionOptions(sentinel),
    nodeClientOptions: connectionOptions({
      ...others,
      ...(all['enableTLSForSentinelMode'] ? { tls } : {}),
    }),
    keyPrefix,
  };
}

/** The credentials of the first URL also apply to discovered nodes. */
export function clusterOptions(nodes: readonly RedisAddress[], options: RedisOptions): ClusterOptions {
  const redisOptions: RedisOptions = { ...options.redisOptions };
  assertSupported(options, CLUSTER_OPTIONS);
  assertSupported(redisOptions, SERVER_OPTIONS);
  const seeds = nodes.map((node) => (typeof node === 'object' ? node : merge(String(node), {})));
  const firstUrl = nodes.find((node) => typeof node === 'string' && /^rediss?:\/\//.test(node));
  const defaults = { ...merge(firstUrl as string | undefined, {}), ...redisOptions };
  return {
    seeds: seeds.map(({ host, port }) => ({ host: host || 'localhost', port: Number(port || 6379) })),
    nodeOptions: connectionOptions(defaults),
    keyPrefix: options.keyPrefix || redisOptions.keyPrefix || '',
  };
}

/** @param address given for a single server; other topologies discover theirs */
function connectionOptions(options: RedisOptions, address?: object): NodeRedisOptions {
  const { username, password, db, tls, connectTimeout, connectionName, family } = options;
  return {
    ...(username && { username }),
    ...(password && { password }),
    ...(Number(db) > 0 && { database: Number(db) }),
    ...(typeof connectionName === 'string' && { name: connectionName }),
    maintNotifications: 'disabled',
    socket: {
      ...(typeof tls === 'object' && tls),
      ...(tls && { tls: true }),
      ...(family !== undefined && { family: Number(family) }),
      connectTimeout: Number(connectTimeout ?? NODE_CONNECT_TIMEOUT_MS),
      ...address,
    },
  };
}

/** Adds the parts of a URL, a socket path, a port or `[credentials@]host[:port]` to the options. */
function merge(url: string | undefined, options: RedisOptions): RedisOptions {
  const set = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  if (url === undefined) return set;
  if (/^\d+$/.test(url)) return { ...set, port: Number(url) };
  const isSocket = /^(?:\/|unix:)/.test(url);
  const absolute = /^\w+:\/\//.test(url) ? url : `redis://${url.replace(/^unix:/, '')}`;
  const { scheme, userInfo, hosts, path } = splitUrl(absolute);
  const [, host, port] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(hosts) ?? [];
  const { username, password } = credentialsOf(userInfo);
  const db = /^\/(\d+)/.exec(path)?.[1];
  return {
    ...(scheme === 'rediss' && { tls: {} }),
    ...set,
    ...Object.fromEntries(parametersOf(absolute)),
    ...(isSocket ? { path } : db !== undefined && { db: Number(db) }),
    ...(host && { host }),
    ...(port && { port: Number(port) }),
    ...(username && { username }),
    ...(password && { password }),
  };
}

/** Ignoring an option could put the locks on another server than that of the instances with ioredis. */
function assertSupported(options: RedisOptions, supported: readonly string[]): void {
  const name = Object.keys(options).find((key) => options[key] !== undefined && !supported.includes(key));
  if (name === undefined) return;
  throw new BackendError(
    `The Redis option \`${name}\` needs the package ioredis: install it with \`npm install ioredis\`, remove the option, or pass your own node-redis client.`,
    'denied',
  );
}
