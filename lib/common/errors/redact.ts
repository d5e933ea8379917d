/** Keeps the credentials in connection strings and URLs out of messages. */

/** Extends to the last `@`, because an unescaped password may contain any character. */
const USER_INFO = /(:\/+|\/\/).*@/s;
/** A password in a query string or a `key=value` connection string. Its end is unknown. */
const PASSWORD_PARAMETER = /((?:password|pwd)\s*=).*/is;
/** `user:password@host:port` without a scheme. The port distinguishes it from a key with an email address. */
const BARE_USER_INFO = /^[^:/]*:(?!\/).*@(?=[^@]*:\d)/s;
/** `scheme://user:password` whose `@` is missing. */
const INVALID_PORT = /(:\/\/[^:/@[]*:)(?!\d*(?:[/?,"']|$)).*/s;
/** Bounds the cost of the patterns. Messages show far less of a value. */
const MAX_LENGTH = 8_192;

/**
 * `scheme://user:` and the rest of that word, unless a port and a path follow. It matches without an `@` too, so that
 * no text is searched twice. JSON may have escaped the slashes.
 */
const AFTER_USER = /(:\\?\/\\?\/[^\s":/?#[]*:)(?!\d{1,5}\\?[/?])([^\s"]*)/g;
const PASSWORD_IN_QUERY = /([?&;]\w*(?:password|pwd)=)[^\s"&]+/gi;

/**
 * Masks the passwords of the URLs in a text, such as an error's message, in linear time. Call it before the text is
 * shortened, because a password is recognized by the `@` after it.
 */
export function maskPasswords(text: string): string {
  return text
    .replace(AFTER_USER, (whole, user: string, rest: string) => {
      // the last one, because an unescaped password may contain any character
      const end = rest.lastIndexOf('@');
      return end > 0 ? `${user}***${rest.slice(end)}` : whole;
    })
    .replace(PASSWORD_IN_QUERY, '$1***');
}

/** Masks the credentials in a value that may be a connection string, even a malformed one. */
export function redact(value: string): string {
  const text = value.slice(0, MAX_LENGTH);
  const masked = text.replace(PASSWORD_PARAMETER, '$1***');
  return masked.replace(USER_INFO, '$1***@').replace(BARE_USER_INFO, '***@').replace(INVALID_PORT, '$1***');
}

/** True unless an address has only schemes, hosts, ports and paths. If true, no part of it is safe to print. */
export function mayContainSecret(address: string): boolean {
  return /[@=]|:(?!\/\/|\d*(?:[/,]|$))/.test(address.replace(/\[[\da-f:.]*\]/gi, ''));
}
