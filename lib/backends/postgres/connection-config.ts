/** Merges the URL and options of `postgres()` into options for pg. */
import { fieldOf } from '../../common/reflection.js';
import {
  isSet,
  resolveConnection,
  type ConnectionConfig,
  type DriverOptions,
  type DriverSyntax,
} from '../shared/connection/connection-options.js';
import { parametersOf, splitUrl } from '../shared/connection/connection-string.js';
import { authorityOf, type Place } from '../shared/connection/place.js';
import { PASSWORD_FUNCTION_FAILED } from '../shared/sql/login-error.js';
import { withValidPoolSize } from '../shared/sql/pool.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { resolveParameters } from './driver-internals.js';

const SYNTAX: DriverSyntax = {
  factory: 'postgres',
  example: 'postgres://user:password@host:5432/database',
  foreignSchemes: /^(?:redis|valkey|mysql|mariadb|mongodb|http|prisma|sqlserver)/,
  schemeless: /^(?:\/|socket:|\w+:\/[\w-]*(?:\?|$))/,
  urlOptions: ['connectionString', 'url', 'uri'],
  placeInUrl,
  placeOptions: { host: ['host'], port: ['port'], database: ['database'] },
  defaultPlace: { host: 'localhost', port: 5432 },
};

/** The options that pg discards when it has a URL, even one that lacks them. */
const URL_FIELDS: readonly string[] = ['host', 'port', 'database', 'user', 'password'];

export interface PostgresConfig extends ConnectionConfig {
  /** Whether the URL was given as a string or as `connectionString`, the forms that pg itself reads. */
  readonly isConnectionString: boolean;
}

/** Normalizes the arguments of `postgres()`. */
export function postgresConfig(target: unknown, more?: object): PostgresConfig {
  const { url, options, diagnostics } = withValidPoolSize(resolveConnection(SYNTAX, target, more), 'max');
  const { scheme, hosts } = splitUrl(url ?? '');
  const hasHost = (scheme && hosts) || /^(?:\/|socket:)/.test(url ?? '') || parametersOf(url).get('host');
  if (!hasHost && !options['host'] && !options['stream'] && !process.env['PGHOST'])
    diagnostics.noteMissingHost();
  if (hosts.includes(',')) diagnostics.reject('it lists several hosts, but pg connects to only one');
  if (options['ssl'] === false && /[?&](?:sslmode=(?!disable)|ssl=(?:true|1))/.test(url ?? ''))
    diagnostics.warn('`ssl: false` overrides the TLS setting in the PostgreSQL URL. Remove one of the two.');
  if (typeof options['password'] === 'function')
    options['password'] = namingFailures(options['password'] as PasswordFunction);
  const isConnectionString = typeof target === 'string' || Boolean(fieldOf(target, 'connectionString'));
  // pg takes JDBC's ssl=false for a request to use TLS.
  const forPg = url?.replace(/([?&]ssl=)false\b/, (_, name) => `${name}0`);
  return { url: forPg, options, diagnostics, isConnectionString };
}

/** Follows pg, which also reads `/socket/folder database` and `socket:/folder?db=database`. */
function placeInUrl(url: string): Place {
  if (url.startsWith('/')) {
    const [host, database] = url.split(' ');
    return { host, database };
  }
  const { host, port, path } = authorityOf(url.replace(/^(\w+:)(?=\/(?!\/))/, '$1//'));
  const query = parametersOf(url);
  return url.startsWith('socket:')
    ? { host: `/${path}`, port: query.get('port'), database: query.get('db') }
    : { host: query.get('host') || host, port: query.get('port') || port, database: path };
}

type PasswordFunction = (...args: unknown[]) => unknown;

/** pg passes the function's error on as if the connection had failed. */
function namingFailures(password: PasswordFunction): PasswordFunction {
  return async function (this: unknown, ...args) {
    try {
      return await password.apply(this, args);
    } catch (cause) {
      throw new Error(`${PASSWORD_FUNCTION_FAILED} (${messageOf(cause)})`, { cause });
    }
  };
}

/** Combines a URL and options so that the options take precedence; pg gives it to the URL. */
export async function mergeOptions(url: string | undefined, options: DriverOptions): Promise<DriverOptions> {
  if (url === undefined) return options;
  const parsed = await resolveParameters({ connectionString: url });
  const query = parametersOf(url);
  const given = Object.entries(options).filter(([name, value]) =>
    URL_FIELDS.includes(name) ? Boolean(value) : isSet(value),
  );
  if (!given.some(([name]) => URL_FIELDS.includes(name) || name === 'ssl' || query.has(name)))
    return { ...options, connectionString: url };
  const fromUrl = Object.entries(parsed).filter(([name]) => URL_FIELDS.includes(name) || query.has(name));
  const merged: DriverOptions = Object.fromEntries([...fromUrl, ...given]);
  // The default database is named after the user, which an option may have changed.
  if (!options['database'] && splitUrl(url).path.length <= 1) delete merged['database'];
  return { ...merged, ssl: mergeTls(parsed['ssl'], options['ssl']) };
}

/**
 * Returns the options for the `listen` URL. It inherits each option that it omits or has in common with the main
 * URL. It keeps its other values, because a pooler and its database often have different credentials.
 *
 * @param main the options in effect for the other connections
 */
export async function listenOptions(
  url: string,
  mainUrl: string | undefined,
  main: DriverOptions,
): Promise<DriverOptions> {
  const [own, ofMainUrl, defaults] = await Promise.all([
    resolveParameters({ connectionString: url }),
    resolveParameters({ connectionString: mainUrl }),
    resolveParameters({}),
  ]);
  const { userInfo, path, query } = splitUrl(url);
  const isOmitted = {
    user: userInfo === '' && !parametersOf(url).has('user'),
    password: own['password'] === defaults['password'],
    database: path.length <= 1,
  };
  const effective = await resolveParameters(main);
  const inherited: DriverOptions = {};
  for (const [name, omitted] of Object.entries(isOmitted))
    if (main[name] && (omitted || (mainUrl !== undefined && own[name] === ofMainUrl[name])))
      inherited[name] = effective[name];
  if ((inherited['user'] ?? own['user']) !== effective['user']) delete inherited['password'];
  const hasOwnTls = /sslmode=(?:disable|no-verify)|sslrootcert=|ssl=0|uselibpqcompat=/.test(query);
  if (main['ssl'] && (!hasOwnTls || query === splitUrl(mainUrl ?? '').query)) inherited['ssl'] = main['ssl'];
  return mergeOptions(url, inherited);
}

/** Keeps the certificates that the URL names, unless the option replaces them. */
function mergeTls(fromUrl: unknown, option: unknown): unknown {
  if (!isSet(option)) return fromUrl;
  if (!fromUrl || !option) return option;
  if (option === 'no-verify') return mergeTls(fromUrl, { rejectUnauthorized: false });
  if (typeof option !== 'object') return fromUrl;
  const merged: DriverOptions = { ...option };
  for (const name of ['ca', 'cert', 'key']) {
    const value = (option as DriverOptions)[name] ?? (fromUrl as DriverOptions)[name];
    if (value !== undefined) merged[name] = value;
  }
  return merged;
}
