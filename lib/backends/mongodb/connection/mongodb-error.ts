/** Turns driver and server errors into `BackendError`s with a remedy. */
import { BackendError } from '../../../spi/backend-error.js';
import { unreachableRemedy } from '../../shared/connection/remedies.js';
import {
  certificateProblemOf,
  UNTRUSTED_CERTIFICATE,
  orWithoutCa,
} from '../../shared/connection/tls-error.js';
import type { DriverClient, TopologyDescription } from './driver.js';

/** A driver error, or an entry of a reply's `writeErrors`. */
export interface Failure {
  readonly name?: string;
  readonly code?: unknown;
  readonly message?: string;
  readonly errmsg?: string;
  /** The position of the failed statement in its command. */
  readonly index?: number;
  readonly reason?: TopologyDescription;
  readonly writeConcernError?: Failure;
}

export interface WriteReply {
  readonly writeErrors?: readonly Failure[];
  readonly writeConcernError?: Failure;
}

/** How much a request can change. A write to `many` documents can fail after it has changed some. */
export type Effect = 'none' | 'one' | 'many';

export const DUPLICATE_KEY = 11_000;

/** Server errors that reject a write before it changes the document, and that a retry does not fix. */
const REJECTIONS: ReadonlySet<unknown> = new Set(
  Object.values({
    BadValue: 2,
    FailedToParse: 9,
    TypeMismatch: 14,
    IllegalOperation: 20,
    CommandNotFound: 59,
    InvalidOptions: 72,
    InvalidNamespace: 73,
    CommandNotSupported: 115,
    DocumentValidationFailure: 121,
    CommandNotSupportedOnView: 166,
    InvalidPipelineOperator: 168,
    APIStrictError: 323,
    AtlasError: 8000,
    BSONObjectTooLarge: 10_334,
    DuplicateKey: DUPLICATE_KEY,
    DatabaseDifferCase: 13_297,
    DocumentTooLarge: 17_419,
  }),
);
const NOT_PRIMARY: ReadonlySet<unknown> = new Set([10_107, 13_435, 13_436]);
const NEVER_SENT = /^Mongo(?:ServerSelection|WaitQueueTimeout|NotConnected)Error$/;
const LOGIN_FAILED = /authentication failed|bad auth/i;

export function failureOf(error: unknown): Failure {
  return (error instanceof BackendError ? error.cause : error) ?? {};
}

export function textOf({ message, errmsg }: Failure): string {
  // An authorization error repeats the whole command.
  return (message ?? errmsg ?? 'unknown error').replace(/ to execute command \{.*|\.$/s, '');
}

export function isUnauthorized(failure: Failure): boolean {
  return failure.code === 13 || /user is not allowed to do action/.test(textOf(failure));
}

/** True if the server rejected the request itself, whatever the state of the replica set. */
export function isRejection(failure: Failure): boolean {
  return REJECTIONS.has(failure.code) || isUnauthorized(failure) || LOGIN_FAILED.test(textOf(failure));
}

/** @param what the operation, such as `acquire "app:a"` */
export function requestError(
  node: string,
  namespace: string,
  what: string,
  cause: Failure,
  effect: Effect,
): BackendError {
  const failed = `MongoDB at ${node} did not ${what}`;
  // Even a duplicate key is uncertain then: the conflicting write may be rolled back.
  if (cause.writeConcernError || cause.name === 'MongoWriteConcernError')
    return new BackendError(
      `${failed}: a majority of the members has not confirmed the write (${textOf(cause.writeConcernError ?? cause)}). Check that the secondaries are up and not lagging.`,
      'unknown',
      { cause: cause.writeConcernError ?? cause },
    );
  const serverMessage = textOf(cause);
  if (isUnauthorized(cause)) {
    const remedy = /requires authentication/.test(serverMessage)
      ? 'add a user and password to the URL'
      : `grant the user the role readWrite, or find, insert, update and remove on ${namespace}`;
    return new BackendError(`${failed} (${serverMessage}): ${remedy}.`, 'denied', {
      cause,
      serverMessage,
      code: 'MONGODB_UNAUTHORIZED',
    });
  }
  const isDenied =
    isUnsent(cause) || (effect !== 'many' && (isRejection(cause) || NOT_PRIMARY.has(cause.code)));
  return new BackendError(`${failed}: ${serverMessage}.`, isDenied ? 'denied' : 'unknown', {
    cause,
    serverMessage,
  });
}

/** Whether a request was refused only because there was no primary at that moment. */
function isElection(error: BackendError): boolean {
  const failure = failureOf(error);
  return error.code === 'BACKEND_UNREACHABLE' || NOT_PRIMARY.has(failure.code) || isUnsent(failure);
}

export function isUnsent(failure: Failure): boolean {
  return (
    NEVER_SENT.test(failure.name ?? '') ||
    /^Timed out during (?:server selection|connection checkout)/.test(textOf(failure))
  );
}

/** Explains a failed `connect()`. The driver's own error is usually just a timeout. */
export function connectError(
  node: string,
  { options }: DriverClient,
  lastSeen: TopologyDescription | undefined,
  error: unknown,
): BackendError {
  if (error instanceof BackendError)
    return isElection(error)
      ? new BackendError(error.message, 'unknown', { code: 'BACKEND_UNREACHABLE' })
      : error;
  const failure = failureOf(error);
  const topology = failure.reason?.servers ? failure.reason : lastSeen;
  const seen = [...(topology?.servers.values() ?? [])];
  const serverMessage = textOf(
    isRejection(failure) ? failure : (seen.find((server) => server.error)?.error ?? failure),
  );
  const unusable = (problem: string, code?: string): BackendError =>
    new BackendError(`MongoDB at ${node} cannot be used: ${problem}.`, 'denied', { code });
  const unreachable = (problem: string): BackendError =>
    new BackendError(`MongoDB at ${node} ${problem}.`, 'unknown', { code: 'BACKEND_UNREACHABLE' });

  if (LOGIN_FAILED.test(serverMessage))
    return unusable(
      `authentication failed against the database "${options.credentials?.source}": check the user and password, and set authSource to the database in which the user was created (often authSource=admin)`,
      'MONGODB_LOGIN_FAILED',
    );
  if (UNTRUSTED_CERTIFICATE.test(serverMessage))
    return unusable(
      `its certificate is not trusted (${serverMessage}): pass the issuing CA in tlsCAFile${orWithoutCa('tlsAllowInvalidCertificates=true')}`,
    );
  const certificateProblem = certificateProblemOf(serverMessage);
  if (certificateProblem) return unusable(certificateProblem);
  if (/wire version/.test(serverMessage))
    return unusable(`${serverMessage}. Upgrade the server, or install a driver that supports it`);
  if (
    failure.code === 'ENOENT' ||
    /^Mongo(?:API|Parse|InvalidArgument|Missing\w+)Error$/.test(failure.name ?? '')
  )
    return unusable(`${serverMessage}. Correct the connection options`);

  // The driver discards the servers that belong to no set or another one.
  if (options.replicaSet && topology?.type === 'ReplicaSetNoPrimary' && seen.length === 0)
    return unusable(
      `it is not a member of the replica set "${options.replicaSet}": correct or remove replicaSet`,
    );
  const responding = seen.filter(({ type }) => type !== 'Unknown');
  if (responding.some(({ isWritable }) => isWritable))
    return unreachable(
      `did not accept the connection (${serverMessage}): check its load, and that a member matches readPreference`,
    );
  if (responding.some(({ type }) => type !== 'RSGhost'))
    return unreachable(`has no reachable primary (${serverMessage}): start a majority of the members`);
  if (responding.length > 0)
    return unreachable('belongs to a replica set that is not initiated: run rs.initiate()');
  const seeds = options.hosts.map(String);
  const advertised = seen.map(({ address }) => address).filter((address) => !seeds.includes(address));
  if (advertised.length > 0)
    return unreachable(
      `names its members ${advertised.join(', ')}, which cannot be reached (${serverMessage}): make them reachable under these names or, for a single member behind Docker or a tunnel, add directConnection=true`,
    );
  const remedy = /closed|ECONNRESET|TLS|SSL/.test(serverMessage)
    ? 'check that `tls` and the client certificate match the settings of the server'
    : unreachableRemedy('mongodb', serverMessage);
  return unreachable(`cannot be reached (${serverMessage}): ${remedy}`);
}
