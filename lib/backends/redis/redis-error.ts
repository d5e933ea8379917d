/** Translates driver and server errors into `BackendError`s with a cause, a remedy and a certainty. */
import { BackendError } from '../../spi/backend-error.js';
import { REMEDIES, unreachableRemedy, type RemedyCode } from '../shared/connection/remedies.js';
import { closedClient } from '../shared/connection/closed-client.js';
import { certificateProblemOf } from '../shared/connection/tls-error.js';

/** Replies that prove a command was not executed. After any other error, a written command's outcome is unknown. */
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

const SUBSCRIBER_MODE =
  'the supplied client is in subscriber mode and cannot run other commands: pass another client, or the address';

/** Extracts the error code. Cluster clients add a prefix, as do servers before 7.0 for errors inside scripts. */
const CODE =
  /^(?:Too many Cluster redirections\. Last error: \w*Error: |ERR Error running script .*: -?)?([A-Z]+) /;

/** The refusals that pass without an operator, as during a failover or a deployment. */
const TRANSIENT_CODES = /^(?:ASK|BUSY|CLUSTERDOWN|LOADING|MASTERDOWN|NOREPLICAS|READONLY|TRYAGAIN)$/;
const CONNECTION_LIMIT = /^ERR max number of clients .*reached/;
const DENIED_KEY = /^NOPERM .* keys?\b/;
/** Older versions of Envoy say "unsupported". Without SENTINEL or CLUSTER, a server is of another kind instead. */
const MISSING_COMMAND = /^(?:ERR )?(?:unknown|unsupported) command [`'](?!sentinel|cluster)(\w+)/i;
/** The reply to an unknown command repeats its arguments, which may be a script or a password. */
const ECHOED_ARGUMENTS = /, with args beginning with:.*/s;

export function codeOf(message: string): string | undefined {
  return CODE.exec(message)?.[1];
}

/** Returns the message if it came from the server. */
function serverMessageOf(message: string): string | undefined {
  return codeOf(message) === undefined ? undefined : message;
}

/** Returns the explanation if the message is a known refusal. */
function refusalOf(message: string, keyName = ''): string | undefined {
  const prefix = DENIED_KEY.test(message) ? /\{([^:~}]+)/.exec(keyName)?.[1] : undefined;
  if (prefix !== undefined)
    return `the user's ACL does not allow its keys, which start with a brace: add the pattern ~{${prefix}*, or ~KEY_PREFIX{${prefix}* if the client has a keyPrefix`;
  if (CONNECTION_LIMIT.test(message)) return 'it has reached its connection limit: raise maxclients';
  const command = MISSING_COMMAND.exec(message)?.[1]?.toUpperCase();
  if (command !== undefined)
    return `it lacks the command ${command}: undo its \`rename-command\`, or connect without a proxy that does not support it`;
  // with RESP2
  if (message.endsWith(' are allowed in this context')) return SUBSCRIBER_MODE;
  const code = codeOf(message);
  return code === undefined ? undefined : REFUSALS.get(code);
}

/** Returns the message, with a remedy if one is known. */
export function reasonOf(cause: unknown): string {
  const message = messageOf(cause);
  const refusal = refusalOf(message);
  return refusal === undefined ? withoutAdvice(message) : `${refusal} (${message})`;
}

/** ioredis reports a broken connection by naming one of its options, which this library has set on purpose. */
function withoutAdvice(message: string): string {
  return /^(Reached the max retries per request|Stream isn't writeable)/.test(message)
    ? 'the connection was closed'
    : message;
}

/** Checks structurally, because errors from another realm (as in Jest) fail `instanceof`. */
export function messageOf(reason: unknown): string {
  if (typeof reason !== 'object' || reason === null) return String(reason);
  // A cluster client's own message only says that no node responded.
  if ('lastNodeError' in reason && reason.lastNodeError) return messageOf(reason.lastNodeError);
  return String('message' in reason ? reason.message : reason).replace(ECHOED_ARGUMENTS, '');
}

export function isMissingScript(reason: unknown): boolean {
  return messageOf(reason).startsWith('NOSCRIPT');
}

export function isMissingCommand(reason: unknown): boolean {
  return MISSING_COMMAND.test(messageOf(reason));
}

export function isConnectionLimit(reason: unknown): boolean {
  return CONNECTION_LIMIT.test(messageOf(reason));
}

/** True if the server is now a replica. */
export function isDemoted(reason: unknown): boolean {
  const code = codeOf(messageOf(reason));
  return code === 'READONLY' || code === 'MASTERDOWN';
}

/** The request was not sent, because there is no connection. */
export class NotSent extends Error {
  constructor(readonly status: string) {
    super(`there is no connection (${status})`);
  }
}

/** The backend has not started, or has stopped. */
export function notRunning(): BackendError {
  return new BackendError('The Redis backend is not running: call start() before using it.', 'denied');
}

/** A retryable failure of the start. */
export function stillLoading(address: string): BackendError {
  return new BackendError(`Redis at ${address} cannot be used: it is still loading its data.`, 'unknown');
}

/** Errors of ioredis and node-redis for commands that were never written. */
const NOT_WRITTEN =
  /^(Stream isn't writeable|Cluster isn't ready|Connection in subscriber mode|The client is (closed|offline)|The queue is full|The command was aborted)/;

/**
 * Translates a failed request. It is `denied` only if the server refused it or it was never written.
 *
 * @param what the operation, such as "release lock:a"
 * @param wasResent true if the error may belong to a second execution
 * @param keyName a Redis key of the request
 */
export function redisError(
  what: string,
  address: string,
  cause: unknown,
  wasResent = false,
  keyName?: string,
): BackendError {
  const message = messageOf(cause);
  const refusal = refusalOf(message, keyName);
  if (cause instanceof NotSent && cause.status === 'end')
    return closedClient(`Redis at ${address}`, what, cause);
  const options = { cause, code: ERROR_CODES.get(codeOf(message)), serverMessage: serverMessageOf(message) };
  if (cause instanceof NotSent || (!wasResent && NOT_WRITTEN.test(message))) {
    return new BackendError(
      `Redis at ${address} did not ${what}: ${withoutAdvice(message)}.`,
      'denied',
      options,
    );
  }
  if (!wasResent && refusal !== undefined) {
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

/** Connection errors that indicate the wrong kind of server, with remedies. */
const MISCONFIGURATIONS: readonly (readonly [RegExp, string, RemedyCode?])[] = [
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
  [/subscriber mode/, SUBSCRIBER_MODE],
  [/wrong version number|packet length too long|EPROTO/i, NO_TLS, 'REDIS_TLS_UNSUPPORTED'],
  [
    /self[- ]signed certificate|unable to (verify|get)|certificate|ERR_TLS/i,
    `its certificate is not trusted: ${REMEDIES.REDIS_TLS_UNTRUSTED}`,
    'REDIS_TLS_UNTRUSTED',
  ],
];

/** A server without TLS reads the handshake as an incomplete command and waits. */
const HANDSHAKE_TIMEOUT = /no response within|ETIMEDOUT|socket disconnected before secure TLS/;

/**
 * Translates a connection failure; `unknown` means retryable.
 *
 * @param secure true if TLS is enabled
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
    : `Redis at ${address} cannot be reached (${detail}${tlsHint}): ${unreachableRemedy('redis', detail)}.`;
  const isRetryable = remedy === undefined || isTransient(detail);
  return new BackendError(message, isRetryable ? 'unknown' : 'denied', {
    code,
    serverMessage: serverMessageOf(detail),
  });
}

/** A TLS handshake also times out if the server is paused or behind a load balancer that is switching over. */
function isTransient(detail: string): boolean {
  return (
    TRANSIENT_CODES.test(codeOf(detail) ?? '') ||
    CONNECTION_LIMIT.test(detail) ||
    HANDSHAKE_TIMEOUT.test(detail)
  );
}

function diagnose(detail: string, secure: boolean): { remedy?: string; code: string | undefined } {
  const refusal = refusalOf(detail);
  if (refusal !== undefined) return { remedy: refusal, code: ERROR_CODES.get(codeOf(detail)) };
  const certificate = certificateProblemOf(detail);
  if (certificate) return { remedy: certificate, code: undefined };
  const mistake = MISCONFIGURATIONS.find(([pattern]) => pattern.test(detail));
  if (mistake) return { remedy: mistake[1], code: mistake[2] };
  if (secure && HANDSHAKE_TIMEOUT.test(detail)) return { remedy: NO_TLS, code: 'REDIS_TLS_UNSUPPORTED' };
  return { code: 'BACKEND_UNREACHABLE' };
}
