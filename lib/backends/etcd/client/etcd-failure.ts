/** Classifies etcd and gRPC errors by whether the request may have been applied and whether failover can help. */
import { errorMessage } from '../../../common/errors/errors.js';

/** Substrings of etcd's error messages. */
export const ServerError = {
  noLease: 'requested lease not found',
  noSpace: 'database space exceeded',
  noKey: 'key not found',
  noRight: 'permission denied',
  wrongPassword: 'authentication failed',
  noAuth: 'authentication is not enabled',
  noLeader: 'no leader',
  newLeader: 'leader changed',
  noUser: 'user name is empty',
  learner: 'rpc not supported for learner',
  tooManyOps: 'too many operations in txn request',
  corrupt: 'corrupt cluster',
  /** The revision was compacted, or lies in the future. */
  noRevision: 'required revision',
  tooLarge: 'request is too large',
} as const;

// The lists follow etcd's api/v3rpc/rpctypes/error.go and server/auth/store.go. Any other error, such as a
// timeout or a cancellation, has an unknown outcome, and the next request goes to another member.

/** Rejections that a new auth token resolves. */
const STALE_LOGIN = [
  'invalid auth token',
  'revision of auth store is old',
  'revision in header is old',
  ServerError.noUser,
];
/** Rejections that every member would repeat. */
const REJECTED = [
  ...STALE_LOGIN,
  ServerError.noLease,
  ServerError.noKey,
  ServerError.noRight,
  ServerError.wrongPassword,
  ServerError.noAuth,
  ServerError.tooManyOps,
  ServerError.corrupt,
  'user name not found',
  'user not found',
  'key is not provided',
  'value is provided',
  'lease is provided',
  'duplicate key given',
  'invalid sort option',
  ServerError.noRevision,
  'lease already exists',
  'too large lease TTL',
  ServerError.tooLarge,
];
/** Rejections by one member, before it proposes the request. */
const REJECTED_BY_MEMBER = [
  ServerError.noLeader,
  ServerError.learner,
  'not leader',
  'not capable',
  'too many requests',
];
/**
 * Unknown outcomes that are no reason to change members. etcd applies the write that exceeds its quota and
 * then reports the error. A member that knows of a new leader is healthy, and the next may be the old leader.
 */
const UNKNOWN_ON_HEALTHY_MEMBER = [ServerError.noSpace, ServerError.newLeader];
/** The gRPC client's messages for requests that were never sent. */
const UNSENT = /^(\S+ )?(No connection established|Name resolution failed)/;
/** The server's gRPC layer rejects a request that is far above `--max-request-bytes` before etcd sees it. */
const OVERSIZED = 'grpc: received message larger than max';
/** Some releases pass errors of the auth store on untranslated. */
const FROM_SERVER = /^(etcdserver|auth): /;

/** A failed request. */
export class EtcdFailure extends Error {
  constructor(
    message: string,
    /** The request was not applied and never will be. */
    readonly isDenied: boolean,
    /** Another member may succeed. */
    readonly shouldFailOver: boolean,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }

  get isStaleLogin(): boolean {
    return STALE_LOGIN.some((text) => this.message.includes(text));
  }

  matches(text: string): boolean {
    return this.message.includes(text);
  }

  /** Classifies an error of the gRPC client. */
  static of(error: unknown): EtcdFailure {
    if (error instanceof EtcdFailure) return error;
    const raw = (error as { readonly details?: unknown }).details;
    const details = typeof raw === 'string' && raw !== '' ? raw : errorMessage(error);
    if (details.startsWith(OVERSIZED))
      return new EtcdFailure(ServerError.tooLarge, true, false, { cause: error });
    if (!FROM_SERVER.test(details)) {
      const isUnsent = UNSENT.test(details);
      return new EtcdFailure(simplify(details), isUnsent, true, { cause: error });
    }
    const message = details.replace(FROM_SERVER, '');
    const isIn = (list: readonly string[]): boolean => list.some((text) => message.includes(text));
    const isDenied = isIn(REJECTED) || isIn(REJECTED_BY_MEMBER);
    const shouldFailOver = !isIn(REJECTED) && !isIn(UNKNOWN_ON_HEALTHY_MEMBER);
    return new EtcdFailure(message, isDenied, shouldFailOver, { cause: error });
  }
}

/** Strips gRPC's debugging details. */
function simplify(details: string): string {
  const reason = /Last error: (?:Error: )?([^.]*(?:\.\d[^.]*)*)/.exec(details)?.[1];
  return reason === undefined || reason === 'null' ? details : `no connection: ${reason.trim()}`;
}

export function isRejection(error: unknown, text: string): boolean {
  return error instanceof EtcdFailure && error.matches(text);
}
