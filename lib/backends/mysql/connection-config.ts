/** Turns the arguments of `mysql()` into mysql2 options and creates the backend's own pool. */
import type { Duplex } from 'node:stream';
import type { Clock } from '../../common/time/clock.js';
import { setResponseTimer } from '../../common/time/timeouts.js';
import {
  resolveConnection,
  type ConnectionConfig,
  type DriverSyntax,
} from '../shared/connection/connection-options.js';
import { parametersOf, splitUrl, withoutParameters } from '../shared/connection/connection-string.js';
import { authorityOf } from '../shared/connection/place.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
import { withValidPoolSize } from '../shared/sql/pool.js';
import { loginTimeout } from '../shared/sql/stalled-logins.js';
import { mysql2, type CoreConnection, type MysqlPool } from './mysql-client.js';
import { RESPONSE_TIMEOUT_MS } from './mysql-request.js';
import { allowLocalKeyRetrieval } from './public-key.js';
import { withTlsParameters } from './tls-parameters.js';
import { coreOf, destroySocket, onEachSocket } from './driver-internals.js';

const SYNTAX: DriverSyntax = {
  factory: 'mysql',
  example: 'mysql://user:password@host:3306/database',
  foreignSchemes: /^(?:redis|valkey|postgres|mongodb|http|prisma|sqlserver)/,
  schemeless: /^\w+:\/[\w-]*(?:\?|$)/,
  urlOptions: ['uri', 'url', 'connectionString'],
  redundantUrlOptions: ['url', 'connectionString'],
  placeInUrl(url) {
    const { host, port, path } = authorityOf(url);
    // mysql2 needs a host in a URL with a socket, but connects to the socket.
    return { host: [parametersOf(url).get('socketPath'), ...host], port, database: path };
  },
  placeOptions: { host: ['socketPath', 'host'], port: ['port'], database: ['database'] },
  defaultPlace: { host: 'localhost', port: 3306 },
};

/** The parameters whose values may contain an @. */
const TEXT_PARAMETER = /^(?:user|password|database|socketPath|connectAttributes|ssl)/i;

/** Normalizes the arguments of `mysql()`. */
export function mysqlConfig(target: unknown, more?: object): ConnectionConfig {
  const config = resolveConnection(SYNTAX, target, more);
  const { url = '', options, diagnostics } = config;
  const { scheme, hosts, userInfo } = splitUrl(url);
  const parameters = parametersOf(url);
  // JDBC puts the credentials in the query, where mysql2 ignores them.
  for (const name of userInfo === '' ? ['user', 'password'] : [])
    if (parameters.has(name)) options[name] ||= parameters.get(name);
  const hasEndpoint = options['host'] || options['socketPath'] || options['stream'];
  if (!(scheme && hosts) && !hasEndpoint && !parameters.has('socketPath')) diagnostics.noteMissingHost();
  // mysql2 prints the names of unknown parameters, and one before an @ may be part of the password.
  const isStray = (name: string, value: string): boolean => value.includes('@') && !TEXT_PARAMETER.test(name);
  const safeUrl = config.url && withoutParameters(url, isStray);
  return withTlsParameters(withValidPoolSize({ ...config, url: safeUrl }, 'connectionLimit'));
}

/** Creates a pool without connecting. */
export async function createOwnPool(
  { url, options }: ConnectionConfig,
  clock: Clock,
  connectionLimit?: number,
): Promise<MysqlPool> {
  const { createPool } = await mysql2.get();
  const pool = createPool({
    ...(url !== undefined && { uri: url }),
    // Replaced below.
    connectTimeout: 0,
    enableKeepAlive: true,
    // Firewalls drop idle connections long before the system's default of two hours.
    keepAliveInitialDelay: 10_000,
    // Capturing a stack for each call is slow, and our errors name the operation.
    trace: false,
    ...withoutLockSettings(options),
    ...(connectionLimit !== undefined && { connectionLimit }),
  });
  // The URL is often the application's, and its `connectTimeout` may be longer than a lease.
  if (options['connectTimeout'] === undefined)
    onEachSocket(coreOf(pool), (socket, connection) => limitLogin(socket, connection, clock));
  const option = 'allowPublicKeyRetrieval';
  if (options[option] === undefined && !parametersOf(url).has(option)) allowLocalKeyRetrieval(coreOf(pool));
  return pool;
}

/** Like mysql2's `connectTimeout`, covers DNS, TCP, TLS and authentication. A failure frees the place in the pool. */
function limitLogin(socket: Duplex, connection: CoreConnection, clock: Clock): void {
  const onTimeout = (): void => void socket.destroy(loginTimeout(socket, RESPONSE_TIMEOUT_MS));
  const timer = setResponseTimer(clock, onTimeout, RESPONSE_TIMEOUT_MS);
  connection.once('connect', () => timer.clear());
  socket.once('close', () => timer.clear());
  // mysql2 leaves the socket of a refused login open, and listens only for a connection's first error.
  connection.on('error', () => {
    timer.clear();
    destroySocket(connection);
  });
}
