import { BackendError } from '../../../spi/backend-error.js';
import { reconnectDelayMs } from '../../shared/connection/reconnect-delay.js';
import { Connector } from './connector.js';
import type { RedisAddress, RedisClient, RedisCluster, RedisNode, RedisOptions } from './redis-client.js';

/**
 * Version 6.2 asks to be told of maintenance, though a connection with a subscription cannot be handed over. To a server that
 * hangs up it writes once too often, and why that hung up is lost.
 */
const NO_NOTICES = { maintNotifications: 'disabled' } as const;

/**
 * Keeps a client from asking anything before it is ready: version 5 calls itself ready when a connection broke meanwhile,
 * and never connects again. Not for the nodes of a cluster: version 5 would let them go on as the default user after the
 * server has refused their password.
 */
export const ASKS_NOTHING = { disableClientInfo: true, ...NO_NOTICES } as const;

interface RedisConstructor {
  /** What comes first wins. */
  new (settings: object, url?: string, more?: object): RedisNode;
  readonly Cluster: new (nodes: readonly RedisAddress[], settings: object) => RedisCluster;
}

/** So long a connection is given to end in order, and so long a client that waits to reconnect holds the process. */
export const DISCONNECT_LIMIT_MS = 500;
/** A client that does not tell of its end by then has none to tell of. */
const CLOSE_LIMIT_MS = 2 * DISCONNECT_LIMIT_MS;

/**
 * What makes a client of ours refuse what cannot be written at once, and forget what was in flight. Who listens
 * subscribes anew by itself: when a connection breaks while the client does that, nobody handles its rejection.
 */
const NOTHING_LATE = {
  autoResubscribe: false,
  enableOfflineQueue: false,
  autoResendUnfulfilledCommands: false,
  maxRetriesPerRequest: 0,
} as const;

/**
 * A client that never does anything late: what cannot be written at once is refused, and what was in flight
 * when the connection broke is not sent again.
 *
 * @param login credentials that override those in the URL
 */
export async function createClient(
  url: string | undefined,
  options: RedisOptions = {},
  login: object = {},
): Promise<RedisClient> {
  const Redis = await loadConstructor();
  const { cluster, ...others } = options;
  if (cluster) return createCluster(Redis, cluster, others);
  if (options.sentinels) return createBySentinels(Redis, url, options, login);
  const settings = {
    connectTimeout: 5000,
    disconnectTimeout: DISCONNECT_LIMIT_MS,
    retryStrategy: reconnectDelayMs,
    Connector,
    ...options,
    // telling its name is asking; what is checked after it notices that the connection broke
    enableReadyCheck: Boolean(options['connectionName']) || /[?&]connectionName=/.test(url ?? ''),
  };
  return createNode(Redis, { ...login, ...NOTHING_LATE, ...ASKS_NOTHING, lazyConnect: true }, url, settings);
}

/** A URL may have settings as well, and these win over what comes behind it. */
function createNode(
  Redis: RedisConstructor,
  own: object,
  url: string | undefined,
  settings: object,
): RedisNode {
  return url === undefined ? new Redis({ ...settings, ...own }) : new Redis(own, url, settings);
}

/** Asks whoever it connects to for its role; and a Sentinel that does not answer is passed over. */
function createBySentinels(
  Redis: RedisConstructor,
  url: string | undefined,
  options: RedisOptions,
  login: object,
): RedisClient {
  let connected = false;
  const settings = {
    connectTimeout: 2000,
    sentinelCommandTimeout: 1000,
    disconnectTimeout: DISCONNECT_LIMIT_MS,
    retryStrategy: reconnectDelayMs,
    // the first time it fails fast, so that the start can say why; afterwards it goes on for ever
    sentinelRetryStrategy: (attempt: number) => (connected ? reconnectDelayMs(attempt) : null),
    ...options,
  };
  const own = {
    ...login,
    ...NOTHING_LATE,
    ...ASKS_NOTHING,
    lazyConnect: true,
    enableReadyCheck: true,
    role: 'master',
  };
  const client = createNode(Redis, own, url, settings);
  client.on('ready', () => {
    connected = true;
  });
  return client;
}

/**
 * Redirections (MOVED, ASK, TRYAGAIN) are followed, because a server that redirects has done nothing; a few of them,
 * for less than half a second. What was in flight when a connection broke may have been done, and is not sent again.
 */
function createCluster(
  Redis: RedisConstructor,
  nodes: readonly RedisAddress[],
  { redisOptions, ...options }: RedisOptions,
): RedisClient {
  const ofNodes: RedisOptions = { ...credentialsIn(nodes), ...redisOptions };
  return new Redis.Cluster(nodes, {
    // a certificate is for the name, not for the address that the client would look up
    ...(ofNodes.tls && { dnsLookup: keepName }),
    clusterRetryStrategy: reconnectDelayMs,
    maxRedirections: 8,
    retryDelayOnTryAgain: 50,
    slotsRefreshTimeout: 500,
    ...options,
    redisOptions: {
      connectTimeout: 2000,
      disconnectTimeout: DISCONNECT_LIMIT_MS,
      enableReadyCheck: false,
      Connector,
      ...NO_NOTICES,
      ...ofNodes,
      ...NOTHING_LATE,
    },
    lazyConnect: true,
    enableOfflineQueue: false,
    enableReadyCheck: false,
    scaleReads: 'master',
    retryDelayOnFailover: 0,
    retryDelayOnClusterDown: 0,
    clusterNodeRetryStrategy: null,
  });
}

function keepName(name: string, done: (error: null, address: string) => void): void {
  done(null, name);
}

/** Those of the first URL: the nodes that are found through it want the same. */
function credentialsIn(nodes: readonly RedisAddress[]): object {
  const url = nodes.find((node) => typeof node === 'string' && /^rediss?:\/\//.test(node));
  if (typeof url !== 'string') return {};
  const { username, password, protocol } = new URL(url);
  return {
    ...(username && { username: decodeURIComponent(username) }),
    ...(password && { password: decodeURIComponent(password) }),
    ...(protocol === 'rediss:' && { tls: {} }),
  };
}

/** Only now: who hands a client in, or does not use Redis, needs no ioredis of ours. */
async function loadConstructor(): Promise<RedisConstructor> {
  try {
    const client: object = await import('ioredis');
    // the first releases of version 5 have no named export
    const { Redis, default: usual } = client as { Redis?: RedisConstructor; default: RedisConstructor };
    return Redis ?? usual;
  } catch (cause) {
    const message =
      'nestjs-interlock/redis needs the package ioredis: install it with `npm install ioredis`.';
    throw new BackendError(message, 'denied', { cause });
  }
}

/** Resolves when the connection is closed; the client itself sees to it that this is soon. */
export function closeClient(client: RedisClient): Promise<void> {
  if (client.status === 'end') return Promise.resolve();
  if (client.status === 'reconnecting') {
    // there is no connection, so its end is not told
    client.disconnect();
    return Promise.resolve();
  }
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, CLOSE_LIMIT_MS);
    client.on('end', () => {
      clearTimeout(timer);
      resolve();
    });
    client.disconnect();
  });
}
