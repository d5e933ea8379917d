/** Merges the URL and options of `postgres()` into options for pg. */
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { fieldOf } from '../../common/reflection.js';
import { BackendError } from '../../spi/backend-error.js';
import {
  isSet,
  resolveConnection,
  type ConnectionConfig,
  type DriverOptions,
  type DriverSyntax,
} from '../shared/connection/connection-options.js';
import { parametersOf, splitUrl, WITHHELD } from '../shared/connection/connection-string.js';
import { authorityOf, differingPart, type Place } from '../shared/connection/place.js';
import { PASSWORD_FUNCTION_FAILED } from '../shared/sql/login-error.js';
import { withValidPoolSize } from '../shared/sql/pool.js';
import { messageOf } from '../shared/sql/sql-error.js';
import { withoutLockSettings } from '../shared/sql/sql-settings.js';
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

/**
 * Normalizes the arguments of `postgres()`.
 *
 * @throws LockConfigurationError if they leave the place of the locks in doubt
 */
export function postgresConfig(target: unknown, more?: object): PostgresConfig {
  const config = addressConfig(target, more);
  const parameters = parametersOf(config.url);
  const schema = parameters.get('schema') ?? parameters.get('currentSchema');
  // The parameter is meant for an ORM, and `fenceGuard()` and `migration()` cannot see it.
  if (schema && schema !== 'public' && config.options['schema'] === undefined)
    throw new LockConfigurationError(
      `The PostgreSQL URL names the schema ${config.diagnostics.withheldReason ? WITHHELD : show(schema)}, but the lock tables default to "public". Set \`schema\` (--schema on the command line) to the one where running instances hold their locks, or to any schema if there are none.`,
    );
  const isConnectionString = typeof target === 'string' || Boolean(fieldOf(target, 'connectionString'));
  return { ...config, isConnectionString };
}

/** Normalizes the address of a connection, which need not have the lock tables. */
export function addressConfig(target: unknown, more?: object): ConnectionConfig {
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
  // pg takes JDBC's ssl=false for a request to use TLS.
  return { url: url?.replace(/([?&]ssl=)false\b/, (_, name) => `${name}0`), options, diagnostics };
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

/**
 * Returns the options for pg. Given the same arguments, pg itself would connect by the URL alone or by the options alone,
 * with the environment and its defaults. Instances of 0.13 may lock there, so that must be the same place.
 */
export async function driverOptions(config: PostgresConfig): Promise<DriverOptions> {
  const { url, options, isConnectionString } = config;
  const merged = await mergeOptions(url, withoutLockSettings(options));
  const hasTwoPlaces =
    isConnectionString || options['host'] || process.env['PGHOST'] || process.env['PGDATABASE'];
  if (url === undefined || !hasTwoPlaces) return merged;
  const [alone, source] = isConnectionString
    ? [{ connectionString: url }, 'the URL alone']
    : [options, 'the options and PG* variables alone'];
  const [one, other] = await Promise.all([resolveParameters(merged), resolveParameters(alone)]);
  const part = differingPart(one, other);
  if (!part) return merged;
  throw new BackendError(
    `postgres() received two different values for the ${part}: ${show(one[part])}, and ${show(other[part])} by ${source}. Pass one URL string that names the place where running instances hold their locks, and no option for it.`,
    'denied',
  );
}

/** Combines a URL and options so that the options take precedence; pg gives it to the URL. */
async function mergeOptions(url: string | undefined, options: DriverOptions): Promise<DriverOptions> {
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
