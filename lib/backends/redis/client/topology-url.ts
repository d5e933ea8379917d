/** Parses `redis+cluster://` and `redis+sentinel://` URLs. */
import { LockConfigurationError } from '../../../common/errors/errors.js';
import type { DriverOptions } from '../../shared/connection/connection-options.js';
import { credentialsOf, parametersOf, splitUrl } from '../../shared/connection/connection-string.js';
import { ESCAPE_PASSWORD } from '../../shared/connection/unreadable-url.js';

const DEFAULT_SENTINEL_PORT = 26_379;

/** Returns the suffix of a scheme such as `redis+cluster`. */
export function topologyOf(url: string): string | undefined {
  return /^(?:redis|valkey)s?\+(\w+):\/\//.exec(url)?.[1];
}

/**
 * Expands a URL with several hosts into one URL per host.
 *
 * @throws LockConfigurationError if it has no host, or its hosts cannot be told from its password
 */
export function nodeUrlsOf(url: string): string[] {
  const { scheme, userInfo, hosts, path, query, fragment } = splitUrl(escapeUserInfo(url));
  if (hosts === '')
    throw new LockConfigurationError(
      'The URL has no host; use the form redis+cluster://host:port,host:port.',
    );
  if (`${path}${fragment}`.includes('@'))
    throw new LockConfigurationError(`The URL has an @ after its hosts; ${ESCAPE_PASSWORD}.`);
  const start = `${/^(?:rediss|valkeys)/.test(scheme) ? 'rediss' : 'redis'}://${userInfo && `${userInfo}@`}`;
  return hosts.split(',').map((host) => `${start}${host}${path}${query && `?${query}`}`);
}

/**
 * Converts `redis+sentinel://host:port,host:port/NAME` into ioredis options.
 *
 * @throws LockConfigurationError if the URL is malformed
 */
export function sentinelOptionsOf(url: string): DriverOptions {
  const nodes = nodeUrlsOf(url);
  const { scheme, userInfo, path } = splitUrl(nodes[0] ?? '');
  if (path.length <= 1)
    throw new LockConfigurationError(
      'The URL has no primary name; use the form redis+sentinel://host:port/NAME.',
    );
  try {
    const { username, password } = credentialsOf(userInfo);
    return {
      ...Object.fromEntries(parametersOf(nodes[0])),
      sentinels: nodes.map((node) => {
        const { hostname, port } = new URL(node);
        return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port || DEFAULT_SENTINEL_PORT) };
      }),
      name: decodeURIComponent(path.slice(1)),
      ...(username && { username }),
      ...(password && { password }),
      ...(scheme === 'rediss' && { tls: {} }),
    };
  } catch {
    // The parser's error contains the URL.
    throw new LockConfigurationError(
      `Cannot parse the URL; use the form redis+sentinel://host:port/NAME, and ${ESCAPE_PASSWORD}.`,
    );
  }
}

/** Unlike a standard URL, one with several hosts may have ? and # in its password. */
export function escapeUserInfo(url: string): string {
  return url.replace(/(?<=^[\w+]+:\/\/)[^/]*@/, (userInfo) => userInfo.replace(/[?#]/g, encodeURIComponent));
}
