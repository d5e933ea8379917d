// Without TLS, the default login of MySQL 8 and later encrypts the password with the server's public key, unless
// the server has the account in its cache. Recent versions of mysql2 fetch that key only if allowed to.
import { PUBLIC_KEY_REMEDY } from '../shared/sql/login-error.js';
import type { MysqlConnection } from './mysql-client.js';
import { type CorePool, connectionConfigOf } from './driver-internals.js';

interface LoginConfig {
  /** Absent in the versions of mysql2 that always fetch the key. */
  allowPublicKeyRetrieval?: boolean;
  readonly serverPublicKey?: unknown;
  readonly authPlugins?: unknown;
  readonly host?: string;
  readonly socketPath?: string;
  readonly password?: string;
  readonly ssl?: unknown;
}

const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|::1)$/i;

/** Allows fetching the key over loopback, which has no network path on which the key could be replaced. */
export function allowLocalKeyRetrieval(pool: CorePool): void {
  const config: LoginConfig = connectionConfigOf(pool);
  if (config.allowPublicKeyRetrieval === false && LOOPBACK.test(config.host ?? ''))
    config.allowPublicKeyRetrieval = true;
}

/** Returns a warning if the login succeeded only because of the server's cache. */
export async function cachedLoginWarning(
  pool: CorePool,
  query: MysqlConnection['query'],
): Promise<string | undefined> {
  const config: LoginConfig = connectionConfigOf(pool);
  if (config.allowPublicKeyRetrieval !== false || !config.password) return undefined;
  if (config.ssl || config.socketPath || config.serverPublicKey || config.authPlugins) return undefined;
  // A proxy may not support the statement, which is no reason to fail.
  const [rows] = await query({ sql: 'SHOW CREATE USER CURRENT_USER()', rowsAsArray: true }).catch(() => [[]]);
  if (!JSON.stringify(rows).includes('caching_sha2_password')) return undefined;
  return `The MySQL login will fail after a server restart, because it then needs TLS or the server's public key: ${PUBLIC_KEY_REMEDY}.`;
}
