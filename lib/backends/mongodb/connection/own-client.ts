/** Creates the client for a URL. */
import { mayContainSecret } from '../../../common/errors/redact.js';
import { coerceBoolean } from '../../../common/input/option-values.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { ConnectionDiagnostics } from '../../shared/connection/connection-diagnostics.js';
import {
  checkUrl,
  isSet,
  type AddressSyntax,
  type DriverOptions,
} from '../../shared/connection/connection-options.js';
import { parametersOf, splitUrl, withoutParameters } from '../../shared/connection/connection-string.js';
import { assertUsableCredentials } from '../../shared/connection/credential-options.js';
import { lazyDriver } from '../../shared/connection/lazy-driver.js';
import { addressOption } from '../../shared/connection/remedies.js';
import { invalidUrl } from '../../shared/connection/unreadable-url.js';
import { checkDriver, type ClientSource, type DriverClient } from './driver.js';
import { selectionTimeoutMs } from './repeat-after-stall.js';

export const EXAMPLE = 'mongodb://app:password@db1:27017,db2:27017/shop';

const SYNTAX: AddressSyntax = {
  factory: 'mongodb',
  example: EXAMPLE,
  foreignSchemes: /^(?!mongodb(?:\+srv)?$)/,
  schemeless: /(?!)/,
};

const driver = lazyDriver('mongodb', 'mongodb', () => import('mongodb'));

/** Records what is wrong with the URL in `diagnostics`, which fails the startup. */
export function urlSource(
  address: string | URL,
  given: DriverOptions,
  requestTimeoutMs: number,
  diagnostics: ConnectionDiagnostics,
): ClientSource {
  const url = checkUrl(SYNTAX, address, diagnostics);
  const { scheme, userInfo, hosts, path } = splitUrl(url);
  if (SYNTAX.foreignSchemes.test(scheme)) diagnostics.reject(`the scheme "${scheme}:" is not supported`);
  // The driver splits at the first @, and would look up the rest of the password as a host name.
  if (`${userInfo}${path}`.includes('@') || mayContainSecret(hosts)) diagnostics.reject();
  if (hosts === '') diagnostics.reject('it has no host');
  if (/:<\w*password>$/.test(userInfo)) diagnostics.reject('its password is still a <placeholder>');
  assertUsableCredentials('mongodb', given['auth'] ?? {});
  const isPrintable = diagnostics.withheldReason === undefined && !mayContainSecret(hosts);

  // Option names are case-insensitive.
  const explicit = Object.entries(given).filter(([, value]) => isSet(value));
  const overridden = new Set(explicit.map(([name]) => name.toLowerCase()));
  const all = new Map(
    [...parametersOf(url), ...explicit].map(([name, value]) => [name.toLowerCase(), value]),
  );
  const defaults = Object.entries({
    appName: 'nestjs-interlock',
    serverSelectionTimeoutMS: selectionTimeoutMs(requestTimeoutMs),
    connectTimeoutMS: requestTimeoutMs,
    waitQueueTimeoutMS: requestTimeoutMs,
    // Leaves time for the server's own timeout error.
    socketTimeoutMS: requestTimeoutMs + 1_000,
    heartbeatFrequencyMS: 2_000,
    // Firewalls and load balancers drop idle connections silently.
    maxIdleTimeMS: 60_000,
  }).filter(([name]) => !all.has(name.toLowerCase()));
  const options: DriverOptions = Object.fromEntries([...defaults, ...explicit]);
  for (const name of ['tls', 'ssl']) if (name in options) options[name] = coerceBoolean(options[name]);

  return {
    isSupplied: false,
    maxPoolSize: all.get('maxpoolsize'),
    address: () => (isPrintable ? hosts : 'the configured address'),
    async open() {
      const client = await createClient(
        withoutParameters(url, (name) => overridden.has(name.toLowerCase())),
        options,
      );
      checkDriver(client, 'mongodb');
      return {
        current: () => client,
        connect: () => client.connect().then(() => client.db().databaseName),
        close: () => client.close(),
      };
    },
  };
}

async function createClient(url: string, options: DriverOptions): Promise<DriverClient> {
  // Node cannot detect the named exports of every release.
  const loaded = await driver.get();
  const { MongoClient } =
    'MongoClient' in loaded ? loaded : (loaded as { default: typeof import('mongodb') }).default;
  try {
    return new MongoClient(url, options) as unknown as DriverClient;
  } catch (error) {
    // Errors about the URL's structure quote it.
    const { message } = error as Error;
    if (
      /:\/\/|@|invalid url|malformed|unescaped|unable to parse mongodb/i.test(message) ||
      /password|pwd|token/i.test(splitUrl(url).query)
    )
      throw invalidUrl('mongodb', EXAMPLE);
    throw new BackendError(
      `The driver rejects ${addressOption('mongodb')} or its options: ${message}.`,
      'denied',
      {
        code: 'BACKEND_URL_INVALID',
      },
    );
  }
}
