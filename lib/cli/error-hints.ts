/** Rewrites the remedies in error messages in terms of CLI commands and flags. */
import { addressOption, REMEDIES, type RemedyCode } from '../backends/shared/connection/remedies.js';
import { orWithoutCa } from '../backends/shared/connection/tls-error.js';
import { BackendError } from '../spi/backend-error.js';
import { errorMessage, LockError } from '../common/errors/errors.js';

type Hint = (message: string) => string;

const CLI_REMEDIES: Readonly<Record<RemedyCode, string>> = {
  REDIS_IS_CLUSTER: 'use redis+cluster://host:port',
  REDIS_IS_SENTINEL: 'use redis+sentinel://host:port/NAME with the name of the primary',
  REDIS_NOT_CLUSTER: 'use redis://host:port',
  REDIS_NOT_SENTINEL: 'use redis://host:port',
  REDIS_PASSWORD_REQUIRED: 'use redis://user:password@host:port',
  REDIS_PRIMARY_UNKNOWN: 'correct the NAME after the addresses',
  REDIS_TLS_UNSUPPORTED: 'use redis:// instead of rediss://',
  REDIS_TLS_UNTRUSTED: `set NODE_EXTRA_CA_CERTS to the issuing CA${orWithoutCa('NODE_TLS_REJECT_UNAUTHORIZED=0')}`,
  SQL_DATABASE_REQUIRED: 'add one to the URL',
  SQL_SCHEMA_MISSING: 'select another with --schema',
  SQL_TABLES_MISSING:
    'create them with the output of `nestjs-interlock sql DATABASE`, or locate them with --schema and --name',
};

const urlHint: Hint = (message) =>
  ['redis', 'postgres', 'mysql', 'etcd', 'zookeeper', 'mongodb'].reduce(
    (text, factory) => text.replaceAll(addressOption(factory), '--url'),
    message,
  );

const BACKEND_HINTS = new Map<string, Hint>([
  ['BACKEND_UNREACHABLE', urlHint],
  ['BACKEND_URL_INVALID', urlHint],
  ...(Object.keys(REMEDIES) as RemedyCode[]).map((code): [string, Hint] => [
    code,
    (message) => message.replaceAll(REMEDIES[code], CLI_REMEDIES[code]),
  ]),
]);

/** For text that quotes backend errors without their codes: health reports and quorum summaries. */
const allBackendHints: Hint = (message) =>
  [...BACKEND_HINTS.values()].reduce((text, hint) => hint(text), message);

/** For messages that start with the name of an option that is also a flag. */
const flagHint: Hint = (message) => `--${message}`;

const HINTS: ReadonlyMap<string, Hint> = new Map([
  ...BACKEND_HINTS,
  ['BACKEND_NO_QUORUM', allBackendHints],
  ['LOCK_PREFIX_INVALID', flagHint],
  [
    'LOCK_PREFIX_MISSING',
    (message) =>
      flagHint(message).replace(/Name yours[^.]*/, "Pass the application's, or set INTERLOCK_PREFIX"),
  ],
  ['SQL_NAME_INVALID', flagHint],
  ['SQL_SCHEMA_REQUIRED', flagHint],
  ['MONGODB_NAME_INVALID', flagHint],
  ['MONGODB_COLLECTION_MISSING', (message) => `${message} Select another with --database and --collection.`],
]);

/** Returns the message of an error or health report, with remedies in terms of commands and flags. */
export function withHints(error: unknown): string {
  if (typeof error === 'string') return allBackendHints(error);
  let message = errorMessage(error);
  // The core wraps backend errors and quotes their messages.
  for (let link = error; link instanceof LockError || link instanceof BackendError; link = link.cause)
    message = HINTS.get(link.code)?.(message) ?? message;
  return message.replace('JobService.list', '`jobs`').replace('JobService.runs', '`runs`');
}

const MISSING_STORAGE_CODES: ReadonlySet<string> = new Set([
  'SQL_TABLES_MISSING',
  'SQL_SCHEMA_MISSING',
  'MONGODB_COLLECTION_MISSING',
]);

/** Whether the server lacks the tables, collection or node that an application creates at startup. */
export function isStorageMissing(error: unknown): boolean {
  for (let link = error; link instanceof LockError || link instanceof BackendError; link = link.cause)
    if (MISSING_STORAGE_CODES.has(link.code)) return true;
  // ZooKeeper's error has no code of its own.
  return errorMessage(error).includes('is created when an application starts');
}
