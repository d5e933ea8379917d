import type { SqlKind } from '../../../storage/sql/dialect.js';

import { certificateProblemOf, UNTRUSTED_CERTIFICATE, orWithoutCa } from '../connection/tls-error.js';

/** Starts the message of an error that the application's `password` function has thrown. */
export const PASSWORD_FUNCTION_FAILED = 'the `password` function failed';

export const PUBLIC_KEY_REMEDY =
  'add ssl-mode=VERIFY_IDENTITY to the URL, or allowPublicKeyRetrieval=true on a trusted network';

/**
 * Returns the cause and remedy of a login failure that a retry cannot fix. Goes by the message, because drivers
 * give these errors no code, and servers use the same one as for a wrong password.
 */
export function loginProblemOf(message: string, factory: SqlKind): string | undefined {
  const { mode, ca, unverified } = {
    postgres: { mode: 'sslmode=verify-full', ca: 'sslrootcert', unverified: 'sslmode=no-verify' },
    mysql: { mode: 'ssl-mode=VERIFY_IDENTITY', ca: 'ssl-ca', unverified: 'ssl-mode=REQUIRED' },
  }[factory];
  const enableTls = `add ${mode} to the URL, or set the driver's ssl option`;
  const problems: readonly (readonly [RegExp, string])[] = [
    [
      /insecure transport|connection is insecure|(SSL|TLS)( connection is)? required/i,
      `it requires TLS: ${enableTls}`,
    ],
    [
      /pg_hba\.conf.*(no encryption|SSL off)/,
      `it does not admit this user and host without TLS: ${enableTls}; if that fails too, check pg_hba.conf`,
    ],
    [/pg_hba\.conf/, 'it does not admit this user from this host: add a rule to pg_hba.conf'],
    [/is not allowed to connect to this/, 'it has no account for this host: create one'],
    [
      /does not support (SSL|secure) conn/,
      'TLS was requested, but the server does not offer it: enable it there, or remove the TLS settings',
    ],
    [
      UNTRUSTED_CERTIFICATE,
      `its certificate is not trusted: name the CA file with ${ca}= in the URL, or set the driver's ssl.ca option${orWithoutCa(`${unverified} or \`ssl: { rejectUnauthorized: false }\``)}`,
    ],
    [/server's RSA public key/, `the login needs TLS or the server's public key: ${PUBLIC_KEY_REMEDY}`],
    [
      /unknown plugin|does not support authentication protocol/,
      "the driver lacks the account's authentication plugin: use an account with password authentication",
    ],
    [/client password must be a|empty password returned/, 'it requires a password, but none is set: add one'],
    [/^Password must be a string/, 'the `password` function returned no string: return the password itself'],
    [
      /Received (function|an instance of Promise)/,
      "the supplied pool's `password` is a function or a promise, but its driver needs a string",
    ],
    [/no PostgreSQL user name/, 'it requires a user name, but none is set: add one'],
    [/account is locked|not permitted to log in/i, 'the account may not log in: unlock it, or use another'],
    [/password has expired|must (reset your|SET) password/i, 'the password has expired: set a new one'],
  ];
  return certificateProblemOf(message) ?? problems.find(([pattern]) => pattern.test(message))?.[1];
}
