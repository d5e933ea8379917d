/** Parses and validates the address and options of `etcd()`. */
import { assertUsableCredentials } from '../shared/connection/credential-options.js';
import { credentialsOf } from '../shared/lock-settings.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { optionNames } from '../../common/input/option-names.js';
import type { ConnectionDiagnostics } from '../shared/connection/connection-diagnostics.js';
import { resolveServerList } from '../shared/connection/connection-options.js';
import { quotePart, WITHHELD } from '../shared/connection/connection-string.js';
import { refuseConflict } from '../shared/connection/place.js';
import type { EtcdCertificates } from './client/channel-security.js';
import type { Login } from './client/etcd-client.js';

/** The options of `etcd()`. */
export interface EtcdOptions {
  readonly username?: string;
  readonly password?: string;
  /**
   * Enables TLS. `true` uses Node's trusted CAs. An object supplies PEM contents: `ca`, plus `cert` and `key`
   * for mutual TLS. Default: true for `https:` addresses.
   */
  readonly tls?: boolean | EtcdCertificates;
  /** Prefix of all lock keys in etcd. Default `interlock`. */
  readonly folder?: string;
}

export interface ResolvedEtcdSettings {
  /** Each as `host:port`. */
  readonly addresses: readonly [string, ...string[]];
  readonly login: Login | undefined;
  readonly tls: EtcdCertificates | undefined;
  readonly folder: string;
  readonly diagnostics: ConnectionDiagnostics;
}

const OPTIONS = optionNames<EtcdOptions>({ username: true, password: true, tls: true, folder: true });
const CERTIFICATES = optionNames<EtcdCertificates>({ ca: true, cert: true, key: true });
const DEFAULT_PORT = 2379;
const DEFAULT_FOLDER = 'interlock';
export const EXAMPLE = 'http://etcd1:2379,http://etcd2:2379';
const ADDRESS = /^(?:(https?|etcds?):\/\/)?(?:([^/]*)@)?(\[[0-9a-fA-F:.]+\]|[\w.-]+)(?::(\d{1,5}))?(\/.*)?$/;
const FOLDER = /^\/?[\w.@~-]+(?:\/[\w.@~-]+)*$/;

interface Parts {
  readonly isSecure: boolean;
  readonly credentials: string | undefined;
  readonly address: string;
  readonly path: string;
}

/** @throws LockConfigurationError if the address or an option is invalid */
export function settingsOf(
  target: string | URL | readonly (string | URL)[] | undefined,
  given: EtcdOptions = {},
): ResolvedEtcdSettings {
  const options = coerceOptions(given);
  for (const name of Object.keys(given))
    if (!OPTIONS.has(name))
      throw new LockConfigurationError(
        `etcd() has no option ${show(name)}; valid options: ${[...OPTIONS].join(', ')}.`,
      );
  const { address: list, diagnostics } = resolveServerList('etcd', EXAMPLE, target);
  const [first, ...others] = list === '' ? [] : list.split(',').map((text) => partsOf(text, list));
  if (!first) throw new LockConfigurationError(`etcd() needs an address, such as ${EXAMPLE}.`);
  const all = [first, ...others];
  const path = all.at(-1)?.path ?? '';
  const folder = options.folder ?? (path === '' ? DEFAULT_FOLDER : path);
  if (!FOLDER.test(folder))
    throw new LockConfigurationError(
      `etcd() received the invalid folder ${folder === path ? quotePart(path, list) : show(folder)}; use a name such as interlock or /locks/shop, without a trailing slash.`,
    );
  if (path !== '' && path !== folder)
    refuseConflict(
      'etcd',
      'key prefix',
      `${diagnostics.withheldReason ? WITHHELD : show(path)} in the URL`,
      `${show(folder)} in \`folder\``,
    );
  return {
    addresses: [first.address, ...others.map(({ address }) => address)],
    login: loginOf(first.credentials, options),
    tls: tlsOf(options.tls ?? all.some(({ isSecure }) => isSecure)),
    folder,
    diagnostics,
  };
}

function partsOf(text: string, list: string): Parts {
  const [, scheme = '', credentials, host, port = DEFAULT_PORT, path = ''] = ADDRESS.exec(text.trim()) ?? [];
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw new LockConfigurationError(
      `etcd() cannot parse the address ${quotePart(text.trim(), list)}; use the form ${EXAMPLE}.`,
    );
  const isSecure = ['https', 'etcds'].includes(scheme);
  return { isSecure, credentials, address: `${host}:${port}`, path: path === '/' ? '' : path };
}

function tlsOf(tls: boolean | EtcdCertificates): EtcdCertificates | undefined {
  if (typeof tls === 'boolean') return tls ? {} : undefined;
  if (typeof tls === 'string')
    throw new LockConfigurationError(
      `tls is ${/^\w{1,10}$/.test(tls) ? show(tls) : 'a string'}; pass true, false or { ca } to etcd().`,
    );
  const wrong = Object.keys(tls).find((name) => !CERTIFICATES.has(name));
  if (wrong !== undefined)
    throw new LockConfigurationError(
      `etcd() has no tls option ${show(wrong)}; valid options: ${[...CERTIFICATES].join(', ')}.`,
    );
  if ((tls.cert === undefined) !== (tls.key === undefined))
    throw new LockConfigurationError('etcd() needs tls.cert and tls.key together.');
  return tls;
}

function loginOf(credentials: string | undefined, options: EtcdOptions): Login | undefined {
  assertUsableCredentials('etcd', options);
  const { username, password } = credentialsOf('etcd', credentials, options);
  if (username === '' && password === '') return undefined;
  if (username === '' || password === '')
    throw new LockConfigurationError('etcd() needs username and password together.');
  return { name: username, password };
}
