/** Keeps the password of a URL that was typed in place of a key, name or ID out of the output. */

const HOST = String.raw`(?:\[[^\]/]*\]|[^:/?@,[]+)(?::\d+)?`;
/** An optional user and the hosts, up to the path or query, as in `imaps://host:993/ann@example.com`. */
const AUTHORITY_WITHOUT_PASSWORD = `(?:[^:/?]*@)?${HOST}(?:,${HOST})*[/?]`;
/** In the URL of a lock server, that form is more likely a password that begins with digits, as in `app:7/x@host`. */
const AFTER_SERVER_SCHEME =
  '(?<=(?:redis|valkey|postgres|mysql|mariadb|zookeeper|zk|etcd|mongodb)[a-z+-]*://)';

/** Each captures the text before a password, and the password. An unescaped one may contain any character. */
const PASSWORD_PATTERNS = [
  new RegExp(`(://(?:${AFTER_SERVER_SCHEME}|(?!${AUTHORITY_WITHOUT_PASSWORD}))[^:/]*:)(.+)@`, 'is'),
  /:\/\/.*?([?&;]\w*(?:password|pwd)=)(.+)/is,
];

export type Mask = (text: string) => string;

export function hasUrlPassword(arg: string): boolean {
  return PASSWORD_PATTERNS.some((pattern) => pattern.test(arg));
}

/** A message may quote an argument, truncate it or show a part of it, so the mask covers any beginning of a password. */
export function passwordMaskOf(args: readonly (string | undefined)[]): Mask {
  const matches = args
    .flatMap((arg = '') => PASSWORD_PATTERNS.map((pattern) => pattern.exec(arg)))
    .filter((match) => match !== null);
  return (text) =>
    matches.reduce((masked, [, lead = '', password = '']) => maskAfter(lead, password, masked), text);
}

function maskAfter(lead: string, password: string, text: string): string {
  const forms = [password, JSON.stringify(password).slice(1, -1)];
  const [start, ...parts] = text.split(lead);
  const masked = parts.map((part) => {
    const length = Math.max(...forms.map((form) => commonPrefixLength(form, part)));
    return length === 0 ? part : `***${part.slice(length)}`;
  });
  return [start, ...masked].join(lead);
}

function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length++;
  return length;
}
