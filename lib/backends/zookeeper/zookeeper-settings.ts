/** Parses and validates the address and options of `zookeeper()`. */
import type { ConnectionOptions } from 'node:tls';
import { credentialProblemsOf } from '../shared/connection/credential-options.js';
import { credentialsOf } from '../shared/lock-settings.js';
import { coerceOptions } from '../../common/input/option-values.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { optionNames } from '../../common/input/option-names.js';
import type { ConnectionDiagnostics } from '../shared/connection/connection-diagnostics.js';
import { resolveServerList } from '../shared/connection/connection-options.js';
import { quotePart } from '../shared/connection/connection-string.js';
import type { Host, Login } from './client/connection.js';
import { nameOf } from './client/session.js';

/** The options of `zookeeper()`. */
export interface ZookeeperOptions {
  /** User for digest authentication. Other users then cannot read or change the lock nodes. */
  readonly username?: string;
  readonly password?: string;
  /** True or `tls.connect` options, for servers with a `secureClientPort`. */
  readonly tls?: boolean | ConnectionOptions;
  /**
   * `sequential` (default): a FIFO wait queue, in which each release wakes the next waiter. `simple`: one
   * node per key, so each release wakes all waiters; exclusive locks only, without fairness.
   */
  readonly recipe?: Recipe;
  /** Creates the root node of the locks if it is missing. If false, startup fails instead. Default true. */
  readonly create?: boolean;
}

type Recipe = 'sequential' | 'simple';

export interface ResolvedZookeeperSettings {
  readonly hosts: readonly Host[];
  /** The root node of the locks. */
  readonly folder: string;
  readonly login: Login | undefined;
  readonly tls: ConnectionOptions | undefined;
  readonly recipe: Recipe;
  readonly create: boolean;
  readonly diagnostics: ConnectionDiagnostics;
}

const OPTIONS = optionNames<ZookeeperOptions>({
  username: true,
  password: true,
  tls: true,
  recipe: true,
  create: true,
});
const DEFAULT_PORT = 2181;
/** A new node format would need a different folder. */
const FOLDER = '/interlock';
export const EXAMPLE = 'zk1:2181,zk2:2181,zk3:2181/app';
const ADDRESS = /^(?:(?:zookeeper|zk):\/\/(?:([^/]*)@)?)?([^/@]+)(\/.*)?$/;
const HOST = /^(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+))(?::(\d{1,5}))?$/;

/** @throws LockConfigurationError if the address or an option is invalid */
export function settingsOf(
  target: string | URL | undefined,
  given: ZookeeperOptions = {},
): ResolvedZookeeperSettings {
  const options = coerceOptions(given);
  for (const name of Object.keys(given))
    if (!OPTIONS.has(name))
      throw new LockConfigurationError(
        `zookeeper() has no option ${show(name)}; valid options: ${[...OPTIONS].join(', ')}.`,
      );
  const { address, diagnostics } = resolveServerList('zookeeper', EXAMPLE, target);
  const [, credentials, hosts = '', chroot = ''] = ADDRESS.exec(address) ?? [];
  if (hosts === '')
    throw new LockConfigurationError(`zookeeper() cannot parse its address; use the form ${EXAMPLE}.`);
  const { recipe = 'sequential', tls, create = true } = options;
  if (!['sequential', 'simple'].includes(recipe))
    throw new LockConfigurationError(`zookeeper() has no recipe ${show(recipe)}; use sequential or simple.`);
  if (typeof create !== 'boolean')
    throw new LockConfigurationError(
      `create is ${show(create)}; use true to create a missing node, or false.`,
    );
  // Not omitted: the text of such a value is the login that existing nodes admit.
  for (const problem of credentialProblemsOf('zookeeper', options))
    diagnostics.noteUnusableCredential(problem);
  return {
    hosts: hostsOf(hosts, address),
    folder: folderOf(chroot, address) + FOLDER,
    login: loginOf(credentials, options),
    tls: tls === true ? {} : tls || undefined,
    recipe,
    create,
    diagnostics,
  };
}

function hostsOf(text: string, address: string): Host[] {
  const hosts = new Map<string, Host>();
  for (const part of text.split(',')) {
    const [, ipv6, name = ipv6, port = DEFAULT_PORT] = HOST.exec(part.trim()) ?? [];
    if (name === undefined || Number(port) < 1 || Number(port) > 65_535)
      throw new LockConfigurationError(
        `zookeeper() cannot parse the server ${quotePart(part, address)}; use the form ${EXAMPLE}.`,
      );
    const host = { host: name, port: Number(port) };
    hosts.set(nameOf(host), host);
  }
  return [...hosts.values()];
}

/** Characters that ZooKeeper rejects in paths. */
const FORBIDDEN = /[\p{Cc}\p{Cs}\p{Co}\ufff0-\uffff]/u;

function folderOf(chroot: string, address: string): string {
  const path = chroot.replace(/\/$/, '');
  const isPossible = (part: string): boolean => !['', '.', '..'].includes(part) && !FORBIDDEN.test(part);
  if (path.split('/').slice(1).every(isPossible)) return path;
  throw new LockConfigurationError(
    `zookeeper() received the invalid path ${quotePart(chroot, address)}; use a path such as /app/locks, without ".", ".." or empty segments.`,
  );
}

function loginOf(credentials: string | undefined, options: ZookeeperOptions): Login | undefined {
  const { username, password } = credentialsOf('zookeeper', credentials, options);
  if (username === '' && password === '') return undefined;
  if (username === '' || username.includes(':') || password === '')
    throw new LockConfigurationError(
      'zookeeper() needs username and password together, and the username must not contain a colon.',
    );
  return { scheme: 'digest', secret: `${username}:${password}` };
}
