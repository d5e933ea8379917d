/** Normalizes and validates the URL and options passed to a backend factory. */
import { LockConfigurationError, show } from '../../../common/errors/errors.js';
import { ignoredByDriver, ignoredInUrl, ignoredOptions } from './ignored-options.js';
import { coerceBoolean, coerceInteger, isBlank, unquote } from '../../../common/input/option-values.js';
import { ConnectionDiagnostics } from './connection-diagnostics.js';
import { cleanUrl, isUrlObject, splitUrl } from './connection-string.js';
import { checkTarget } from './check-target.js';
import { withoutUnusableCredentials } from './credential-options.js';
import type { DriverFactory } from './option-spellings.js';
import { assertOnePlace, type GivenUrl, type PlaceSyntax } from './place.js';

export type DriverOptions = Record<string, unknown>;

/** The addresses that a backend's driver understands. */
export interface AddressSyntax<Factory extends string = string> {
  /** The function that receives them, such as `redis`. */
  readonly factory: Factory;
  readonly example: string;
  /** Schemes that indicate another kind of server. */
  readonly foreignSchemes: RegExp;
  /** The accepted forms that do not start with `scheme://`. */
  readonly schemeless: RegExp;
}

/** The arguments of a backend that passes a URL and options to its driver. */
export interface DriverSyntax extends AddressSyntax<DriverFactory>, PlaceSyntax {
  /** The options that may hold the URL, by precedence. */
  readonly urlOptions: readonly string[];
  /**
   * The URL options that release 0.13 ignores beside `host` or a socket path. Its instances lock where the other
   * options point, so such a URL must not add a port or database to them.
   */
  readonly redundantUrlOptions?: readonly string[];
}

/** The normalized arguments of a backend factory. */
export interface ConnectionConfig {
  readonly url: string | undefined;
  readonly options: DriverOptions;
  readonly diagnostics: ConnectionDiagnostics;
}

const NUMERIC_OPTION =
  /^(?:db|family|protocol|min|max|max[A-Z]\w+|keepAlive|query_timeout)$|(?:Limit|Timeout|Millis|Delay)$/;
const BOOLEAN_OPTION =
  /^(?:ssl|tls|keepAlive|noDelay|compress|waitForConnections|resetOnRelease|rejectUnauthorized|(?:enable|allow)[A-Z]\w+)$/;
/** These stay strings: pg sends '0' to the server, which turns the timeout off, but omits the number 0. */
const SERVER_TIMEOUT = /^(?:statement|lock|idle_in_transaction_session)_timeout$/;
const NESTED_OPTIONS: ReadonlySet<string> = new Set(['ssl', 'tls', 'redisOptions']);
/** The backends warn before they use the defaults of these options. */
const REPORTED_IF_BLANK: ReadonlySet<string> = new Set(['db', 'max', 'connectionLimit']);
const ENDPOINT_OPTIONS = ['path', 'socketPath', 'host'];
const MAX_PORT = 65_535;

/** False for the values that an unset environment variable produces. */
export function isSet(value: unknown): boolean {
  return value !== undefined && value !== null && value !== '';
}

/**
 * Normalizes `(url, options)`, `(options)` and `({ url, ...options })`, and checks the address.
 *
 * @throws LockConfigurationError if the arguments name different places
 */
export function resolveConnection(syntax: DriverSyntax, target: unknown, more?: object): ConnectionConfig {
  const diagnostics = new ConnectionDiagnostics(syntax.factory, syntax.example);
  const isUrl = typeof target === 'string' || isUrlObject(target);
  const given = coerceDriverOptions(withoutUnusableCredentials((isUrl ? more : target) ?? {}, diagnostics));
  const urls = takeUrls(syntax, isUrl ? target : undefined, given, diagnostics);
  const url = urls[0]?.url;
  const options = checkEndpoint(given, diagnostics);
  if (url !== undefined && isBlank(options['database'])) delete options['database'];
  if (!diagnostics.isRejected) assertOnePlace(syntax, urls, options, diagnostics);
  diagnostics.warn(...ignoredByDriver(syntax.factory, options), ...ignoredInUrl(syntax.factory, url));
  if (!isUrl)
    diagnostics.warn(
      ...ignoredOptions(
        syntax.factory,
        more,
        () => 'Pass all options in one object.',
        ' in its second argument',
      ),
    );
  return { url, options, diagnostics };
}

/** Removes the URLs from the options, and returns them by precedence. The argument has the rank of `url`. */
function takeUrls(
  syntax: DriverSyntax,
  argument: string | URL | undefined,
  options: DriverOptions,
  diagnostics: ConnectionDiagnostics,
): GivenUrl[] {
  const hasEndpoint = argument === undefined && ENDPOINT_OPTIONS.some((name) => options[name]);
  const urls: GivenUrl[] = [];
  for (const name of syntax.urlOptions) {
    if (name === 'url' && argument !== undefined)
      urls.push({
        source: 'the URL',
        url: checkUrl(syntax, argument, diagnostics),
        areOptionsComplete: false,
      });
    const address = options[name];
    delete options[name];
    // Spaces or quotes alone are an error if nothing else names a server.
    if (!address || (isBlank(address) && (hasEndpoint || urls.length > 0))) continue;
    if (typeof address === 'string' || isUrlObject(address)) {
      const url = checkUrl(syntax, address, diagnostics);
      const areOptionsComplete = hasEndpoint && syntax.redundantUrlOptions?.includes(name) === true;
      urls.push({ source: `\`${name}\``, url, areOptionsComplete });
    } else diagnostics.reject(`the URL is ${show(address)}, not a string`);
  }
  return urls;
}

/** Returns the clean form of a URL, and records what is wrong with it. */
export function checkUrl(
  syntax: AddressSyntax,
  address: string | URL,
  diagnostics: ConnectionDiagnostics,
): string {
  const url = cleanUrl(address);
  const { scheme, hosts, query, fragment } = splitUrl(url);
  const isPasswordCut = fragment.includes('@') || /(?:^|&)[^=&]*@/.test(query);
  if (scheme === '' && !syntax.schemeless.test(url)) diagnostics.reject(describeMalformed(url));
  else if (/\$[{(]/.test(hosts)) diagnostics.reject('it contains a variable that was not expanded');
  else if (isPasswordCut || /[=;"' ]/.test(hosts)) diagnostics.reject();
  if (scheme !== '' && syntax.foreignSchemes.test(scheme))
    diagnostics.suspect(`the scheme "${scheme}:" is not supported`);
  diagnostics.checkCredentials(url);
  return url;
}

/** Returns the options with a clean host and port, and records what is wrong with them. */
export function checkEndpoint(given: object, diagnostics: ConnectionDiagnostics): DriverOptions {
  const options: DriverOptions = { ...given };
  const reject = (name: string, reason: string): void => {
    delete options[name];
    diagnostics.reject(`\`${name}\` ${reason}`);
  };
  for (const name of ENDPOINT_OPTIONS) {
    const value = options[name];
    if (typeof value !== 'string' && !isUrlObject(value)) continue;
    // Only a URL has brackets around an IPv6 address.
    const text = unquote(String(value)).replace(/^\[([\da-f:.]+)\]$/i, '$1');
    options[name] = text;
    const isHostName = name === 'host' && !text.startsWith('/') && !options['path'] && !options['socketPath'];
    if (/:\/\/|:.*@/s.test(text) || (isHostName && /[@/=\s]|^[^:]*:[^:]*$/.test(text)))
      reject(name, 'contains a URL, a port or credentials');
  }
  const { port } = options;
  if (port === undefined || port === null) return options;
  const number = typeof port === 'string' ? Number.parseInt(unquote(port), 10) : Number(port);
  options['port'] = number;
  if (Number.isNaN(number)) {
    delete options['port'];
    diagnostics.warn(`${diagnostics.factory}() ignores \`port\`, which is ${show(port)}. Check the setting.`);
  } else if (number < 0 || number > MAX_PORT) reject('port', `is not between 1 and ${MAX_PORT}`);
  return options;
}

/**
 * Normalizes the address of a backend that takes a list of servers: a string, a `URL` or an array of them.
 *
 * @param target undefined selects localhost
 * @returns the comma-separated list
 * @throws LockConfigurationError for any other value
 */
export function resolveServerList(
  factory: string,
  example: string,
  target: unknown,
): { readonly address: string; readonly diagnostics: ConnectionDiagnostics } {
  const diagnostics = new ConnectionDiagnostics(factory, example);
  if (target === undefined) diagnostics.noteMissingHost();
  const servers = [target ?? 'localhost'].flat().map((server: unknown) => {
    checkTarget(factory, example, [server]);
    if (typeof server === 'string' || isUrlObject(server)) return cleanUrl(server);
    throw new LockConfigurationError(
      `${factory}() received ${show(server)} as its address; pass the address first, as in ${factory}('${example}', options).`,
    );
  });
  const address = servers.join(',');
  for (const url of address.split(/,\s*(?=\w+:\/\/)/)) {
    diagnostics.checkCredentials(url);
    if (splitUrl(url).userInfo.includes(',')) diagnostics.suspectCredentials();
  }
  return { address, diagnostics };
}

/**
 * Returns a copy of the driver options in which strings are converted to the numbers and booleans that the driver
 * expects, because options often come from environment variables. An option's name determines its type.
 */
function coerceDriverOptions(given: object): DriverOptions {
  const options: DriverOptions = { ...given };
  for (const name of Object.keys(options)) {
    if (NUMERIC_OPTION.test(name) && isBlank(options[name])) {
      // A blank value counts as unset. Some options keep an empty string, so that the backend can warn about it.
      if (REPORTED_IF_BLANK.has(name)) options[name] = '';
      else delete options[name];
      continue;
    }
    if (NUMERIC_OPTION.test(name)) options[name] = coerceInteger(options[name]);
    if (BOOLEAN_OPTION.test(name)) options[name] = coerceBoolean(options[name]);
    const value = options[name];
    if (SERVER_TIMEOUT.test(name) && typeof value === 'string') options[name] = unquote(value);
    if (!NESTED_OPTIONS.has(name) || typeof value !== 'object' || value === null) continue;
    const nested = coerceDriverOptions(value);
    // An application may rotate certificates by mutating its nested object, so that object is replaced only if a value
    // was converted. The copy gets `key` explicitly, because pg makes it non-enumerable and a spread would omit it.
    if (Object.entries(value).some(([key, before]) => nested[key] !== before))
      options[name] = { ...nested, ...('key' in value && { key: value.key }) };
  }
  return options;
}

function describeMalformed(url: string): string {
  if (url === '') return 'it is empty';
  if (/^["'`]/.test(url)) return 'it has an unmatched quote';
  if (url.startsWith('$')) return 'it contains a variable that was not expanded';
  if (/\w:\/\//.test(url)) return 'it has text before the scheme, such as a variable name or a command';
  if (/^[^?@]*=/.test(url)) return 'it is a list of key=value pairs, not a URL';
  return 'it does not start with a scheme and "://"';
}
