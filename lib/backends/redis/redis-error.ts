import { BackendError } from '../../spi/backend-error.js';
import { addressOption, REMEDIES, type RemedyCode } from '../shared/connection/remedies.js';
import { closedClient } from '../shared/connection/closed-client.js';
import { certificateProblemOf } from '../shared/connection/tls-error.js';

/**
 * Replies by which the server says that it did not do it, and what to do about that. Everything else that
 * comes back after a request was written may have been done.
 */
const REFUSALS = new Map(
  Object.entries({
    ASK: 'the key is being moved to another node of the cluster',
    BUSY: 'it is busy with a long script',
    CLUSTERDOWN: 'the cluster is down, or no node serves the slot of the key',
    CROSSSLOT:
      "it is a cluster behind a single address, which the startup check could not detect: add the key pattern ~{#* to the user's ACL",
    DENIED: 'it is in protected mode',
    LOADING: 'it is still loading its data',
    MASTERDOWN: 'it is a replica that lost its primary',
    MISCONF: 'it rejects writes because it cannot save to disk',
    MOVED: `it is a cluster node: ${REMEDIES.REDIS_IS_CLUSTER}`,
    NOAUTH: `it requires a password: ${REMEDIES.REDIS_PASSWORD_REQUIRED}`,
    NOPERM: "the user's ACL does not allow it",
    NOREPLICAS: 'too few of its replicas are reachable',
    NOSCRIPT: 'it does not cache loaded scripts',
    NOPROTO: 'it does not support the protocol version of the client',
    OOM: 'it is out of memory: raise maxmemory, or delete data',
    READONLY: 'it is a read-only replica: connect to the primary',
    TRYAGAIN: 'the keys of the lock are being moved to another node of the cluster',
    WRONGPASS: 'the user name or the password is wrong',
    WRONGTYPE: 'the key holds data that is not a lock: use a dedicated prefix for locks',
  }),
);

/** Error codes for the server replies that have a specific one. */
const ERROR_CODES = new Map<string | undefined, RemedyCode>([
  ['MOVED', 'REDIS_IS_CLUSTER'],
  ['NOAUTH', 'REDIS_PASSWORD_REQUIRED'],
]);

const LISTENS_ALONE =
  'the supplied client is in subscriber mode and cannot run other commands: pass another client, or the address';

/**
 * The word by which the server says what is wrong. A cluster's client puts its own words before it when it gives up,
 * and servers before 7.0 put theirs when it was a command inside of a script.
 */
const CODE =
  /^(?:Too many Cluster redirections\. Last error: \w*Error: |ERR Error running script .*: -?)?([A-Z]+) /;

/** Refusals of a server that may be there in a moment. */
const PASSING: ReadonlySet<string> = new Set(['CLUSTERDOWN', 'LOADING', 'MASTERDOWN']);

export function codeOf(message: string): string | undefined {
  return CODE.exec(message)?.[1];
}

/** The words of the server, when it was the server that spoke. */
function saidBy(message: string): string | undefined {
  return codeOf(message) === undefined ? undefined : message;
}

/** The remedy for a refusal; undefined when it is none. */
function refusalOf(message: string): string | undefined {
  if (/^ERR max number of clients .*reached/.test(message))
    return 'it has reached its connection limit: raise maxclients';
  // with RESP2
  if (message.endsWith(' are allowed in this context')) return LISTENS_ALONE;
  const code = codeOf(message);
  return code === undefined ? undefined : REFUSALS.get(code);
}

/** Why, with the remedy where there is one. */
export function reasonOf(cause: unknown): string {
  const message = messageOf(cause);
  const refusal = refusalOf(message);
  return refusal === undefined ? message : `${refusal} (${message})`;
}

/** By its shape: an error of another realm, as in Jest, is no instance of our `Error`. */
export function messageOf(reason: unknown): string {
  if (typeof reason !== 'object' || reason === null) return String(reason);
  // a cluster's client says only that no node answered, and keeps apart what the last one said
  if ('lastNodeError' in reason && reason.lastNodeError) return messageOf(reason.lastNodeError);
  return String('message' in reason ? reason.message : reason);
}

export function isMissingScript(reason: unknown): boolean {
  return messageOf(reason).startsWith('NOSCRIPT');
}

/** The server has become a replica, or has lost its primary as one. */
export function isDemoted(reason: unknown): boolean {
  const code = codeOf(messageOf(reason));
  return code === 'READONLY' || code === 'MASTERDOWN';
}

/** Nothing was sent, because there is no connection to send it over. */
export class NotSent extends Error {
  /** @param status of the client */
  constructor(readonly status: string) {
    super(`there is no connection (${status})`);
  }
}

/** The backend has not started, or has stopped. */
export function notRunning(): BackendError {
  return new BackendError('The Redis backend is not running: call start() before using it.', 'denied');
}

/** What a client says in place of writing: first ioredis, then redis. */
const NOT_WRITTEN =
  /^(Stream isn't writeable|Cluster isn't ready|Connection in subscriber mode|The client is (closed|offline)|The queue is full|The command was aborted)/;

/**
 * Turns what the client rejected with into a sentence. It is `denied` only when the server said so, or when
 * nothing was written.
 *
 * @param what what was attempted, as in "release lock:a"
 * @param isRepeated whether the client may have sent it before, and this is what the second one came to
 */
export function redisError(what: string, address: string, cause: unknown, isRepeated = false): BackendError {
  const message = messageOf(cause);
  const refusal = refusalOf(message);
  if (cause instanceof NotSent && cause.status === 'end')
    return closedClient(`Redis at ${address}`, what, cause);
  const options = { cause, code: ERROR_CODES.get(codeOf(message)), said: saidBy(message) };
  if (cause instanceof NotSent || (!isRepeated && NOT_WRITTEN.test(message))) {
    return new BackendError(`Redis at ${address} did not ${what}: ${message}.`, 'denied', options);
  }
  if (!isRepeated && refusal !== undefined) {
    return new BackendError(
      `Redis at ${address} did not ${what}: ${refusal} (${message}).`,
      'denied',
      options,
    );
  }
  return new BackendError(
    `Redis at ${address} did not confirm the request (${what}), so its outcome is unknown: ${reasonOf(cause)}`,
    'unknown',
    options,
  );
}

const NO_TLS = `it does not seem to support TLS on this port: ${REMEDIES.REDIS_TLS_UNSUPPORTED}`;

/** What the first contact fails with when somebody else is behind the address, and what to do about it. */
const MISTAKES: readonly (readonly [RegExp, string, RemedyCode?])[] = [
  [
    /unknown command .?sentinel/i,
    `it is not a Sentinel: ${REMEDIES.REDIS_NOT_SENTINEL}, or use the addresses of the Sentinels`,
    'REDIS_NOT_SENTINEL',
  ],
  [
    /invalid reply: null|No such master with that name/,
    `the Sentinels monitor no primary with that name: ${REMEDIES.REDIS_PRIMARY_UNKNOWN}`,
    'REDIS_PRIMARY_UNKNOWN',
  ],
  [
    /cluster support disabled|unknown command .?cluster/i,
    `it is not a cluster node: ${REMEDIES.REDIS_NOT_CLUSTER}`,
    'REDIS_NOT_CLUSTER',
  ],
  [/subscriber mode/, LISTENS_ALONE],
  [/wrong version number|packet length too long|EPROTO/i, NO_TLS, 'REDIS_TLS_UNSUPPORTED'],
  [
    /self[- ]signed certificate|unable to (verify|get)|certificate|ERR_TLS/i,
    `its certificate is not trusted: ${REMEDIES.REDIS_TLS_UNTRUSTED}`,
    'REDIS_TLS_UNTRUSTED',
  ],
];

/** A server without TLS takes the beginning of a handshake for a command that is not complete, and waits for the rest. */
const SILENT = /no response within|ETIMEDOUT|socket disconnected before secure TLS/;

/**
 * Why a connection could not be made; `unknown` when it may be possible in a moment.
 *
 * @param secure whether TLS was asked for
 */
export function cannotStart(address: string, cause: unknown, secure = false): BackendError {
  const detail = messageOf(cause);
  // Its cause is left out: ioredis attaches the command that failed, and with it the password.
  const { remedy, code } = diagnose(detail, secure);
  // A TLS port closes a plain connection without a reply, but so does a proxy whose server is still starting.
  const tlsHint =
    !secure && /ECONNRESET|EPIPE|Connection is closed|Protocol error/.test(detail)
      ? '; if it requires TLS, use rediss://'
      : '';
  const message = remedy
    ? `Redis at ${address} cannot be used: ${remedy} (${detail}).`
    : `Redis at ${address} cannot be reached (${detail}${tlsHint}): start it, or correct ${addressOption('redis')}.`;
  const mayPass = remedy === undefined || PASSING.has(codeOf(detail) ?? '');
  return new BackendError(message, mayPass ? 'unknown' : 'denied', { code, said: saidBy(detail) });
}

function diagnose(detail: string, secure: boolean): { remedy?: string; code: string | undefined } {
  const refusal = refusalOf(detail);
  if (refusal !== undefined) return { remedy: refusal, code: ERROR_CODES.get(codeOf(detail)) };
  const certificate = certificateProblemOf(detail);
  if (certificate) return { remedy: certificate, code: undefined };
  const mistake = MISTAKES.find(([pattern]) => pattern.test(detail));
  if (mistake) return { remedy: mistake[1], code: mistake[2] };
  if (secure && SILENT.test(detail)) return { remedy: NO_TLS, code: 'REDIS_TLS_UNSUPPORTED' };
  return { code: 'BACKEND_UNREACHABLE' };
}
