import { quote } from '../../../common/errors/errors.js';
import { unquote } from '../../../common/input/option-values.js';
import { mayContainSecret } from '../../../common/errors/redact.js';

/**
 * The raw parts of a connection string. Drivers do the parsing; these parts only serve to check and adapt the
 * string. `URL` cannot do that, because it rejects host lists and credentials without a host.
 */
export interface UrlParts {
  /** In lower case; '' if the string does not start with `scheme://`. */
  readonly scheme: string;
  /** `user:password`, still percent-encoded. */
  readonly userInfo: string;
  /** Comma-separated, with ports. */
  readonly hosts: string;
  readonly path: string;
  readonly query: string;
  readonly fragment: string;
}

const PARTS = /^(?:(?:([a-z][\w+.-]*):)?\/\/)?(?:([^/?#]*)@)?([^/?#]*)([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/is;

export function splitUrl(url: string): UrlParts {
  const [, scheme = '', userInfo = '', hosts = '', path = '', query = '', fragment = ''] =
    PARTS.exec(url) ?? [];
  return { scheme: scheme.toLowerCase(), userInfo, hosts, path, query, fragment };
}

/** Recognizes `URL` objects of any realm. */
export function isUrlObject(value: unknown): value is URL {
  return Object.prototype.toString.call(value) === '[object URL]';
}

/** Returns an address without quotes, whitespace or `jdbc:`, and with its scheme in lower case. */
export function cleanUrl(address: string | URL): string {
  return unquote(String(address))
    .replace(/^jdbc:(?=[a-z]+:\/\/)/i, '')
    .replace(/^[\w+.-]+:\/\//, (scheme) => scheme.toLowerCase());
}

export function parametersOf(url: string | undefined): URLSearchParams {
  return new URLSearchParams(splitUrl(url ?? '').query);
}

/** Removes query parameters and leaves the encoding of the others unchanged. */
export function withoutParameters(url: string, isRemoved: (name: string, value: string) => boolean): string {
  return url.replace(/\?([^#]*)/, (_, query: string) => {
    const kept = query.split('&').filter((pair) => {
      const [name = ''] = pair.split('=', 1);
      return !isRemoved(name, pair.slice(name.length + 1));
    });
    return kept.length > 0 ? `?${kept.join('&')}` : '';
  });
}

/** @throws URIError if the percent-encoding is invalid */
export function credentialsOf(userInfo: string): { readonly username: string; readonly password: string } {
  const [username = '', ...password] = userInfo.split(':');
  return { username: decodeURIComponent(username), password: decodeURIComponent(password.join(':')) };
}

export const WITHHELD = '(not shown: it may contain an unescaped password)';

/** Quotes the faulty part of an address for a message, unless it could be part of a password. */
export function quotePart(part: string, address: string): string {
  return mayContainSecret(address) ? WITHHELD : quote(part);
}
