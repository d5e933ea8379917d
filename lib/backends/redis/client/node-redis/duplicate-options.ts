/** Translates between the option names of ioredis, which the backend uses, and those of a node-redis connection. */
import { followCredentials } from '../../../shared/connection/current-credentials.js';
import type { KnownOptions } from '../redis-client.js';
import type { NodeRedisOptions, NodeRedisSentinelOptions, NodeRedisSocket } from './node-redis-client.js';

/** Overrides for a duplicated connection, with ioredis option names. */
export interface DuplicateOptions {
  readonly host?: string;
  readonly port?: number;
  readonly username?: string | null;
  readonly password?: string | null;
  readonly credentialsProvider?: unknown;
  readonly tls?: unknown;
  readonly db?: number;
  readonly connectTimeout?: number;
  readonly disableClientInfo?: boolean;
  readonly retryStrategy?: ((attempt: number) => number) | null;
}

/** Application settings that duplicated connections must not inherit. */
const RESET_OPTIONS = {
  url: undefined,
  clientSideCache: undefined,
  emitInvalidate: false,
  pingInterval: undefined,
  readonly: false,
  maintNotifications: 'disabled',
  commandOptions: undefined,
} as const;

/** Returns the options of a duplicate. It targets the same server unless the settings name another. */
export function duplicateOptions(options: NodeRedisOptions, settings: DuplicateOptions): NodeRedisOptions {
  const { db = options.database ?? 0 } = settings;
  const duplicate = {
    ...options,
    ...RESET_OPTIONS,
    ...(settings.disableClientInfo && { disableClientInfo: true }),
    database: db,
    socket: socketOf(options.socket, settings),
  };
  return followCredentials(duplicate, () => credentialsOf('password' in settings ? settings : options));
}

/** Translates to ioredis option names. node-redis never resends written commands. */
export function knownOptionsOf({ socket, database, keyPrefix }: NodeRedisOptions = {}): KnownOptions {
  const { host, port, path, tls } = socket ?? {};
  return {
    autoResendUnfulfilledCommands: false,
    ...(host !== undefined && { host }),
    ...(port !== undefined && { port }),
    ...(path !== undefined && { path }),
    ...(database !== undefined && { db: database }),
    ...(tls && { tls }),
    ...(keyPrefix !== undefined && { keyPrefix }),
  };
}

export function knownOptionsOfSentinels(options: NodeRedisSentinelOptions): KnownOptions {
  const { name, sentinelRootNodes = [], sentinelClientOptions, nodeClientOptions, nodeAddressMap } = options;
  const { username, password, credentialsProvider, socket } = sentinelClientOptions ?? {};
  return {
    ...knownOptionsOf({ ...nodeClientOptions, ...(options.keyPrefix && { keyPrefix: options.keyPrefix }) }),
    name: name ?? 'the primary',
    sentinels: sentinelRootNodes,
    sentinelUsername: username ?? null,
    sentinelPassword: password ?? null,
    sentinelCredentialsProvider: credentialsProvider,
    ...(socket?.tls && { sentinelTLS: socket }),
    natMap: nodeAddressMap,
  };
}

function credentialsOf({
  username,
  password,
  credentialsProvider,
}: DuplicateOptions): Record<string, unknown> {
  return { username: username ?? undefined, password: password ?? undefined, credentialsProvider };
}

/** Drops `socketTimeout`, which closes any idle connection, and a subscription is mostly idle. */
function socketOf(given: NodeRedisSocket = {}, settings: DuplicateOptions): NodeRedisSocket {
  const { host, port, tls, connectTimeout } = settings;
  const { path, socketTimeout: _, ...others } = given;
  const tlsOptions = typeof tls === 'object' ? tls : {};
  return {
    ...others,
    ...(host === undefined ? path !== undefined && { path } : { host, port: port ?? 6379 }),
    ...('tls' in settings && { ...tlsOptions, tls: Boolean(tls) }),
    ...(connectTimeout !== undefined && { connectTimeout }),
  };
}
