import { errorMessage } from '../../../common/errors.js';

/** What servers refuse by, as they say it. */
export const Said = {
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
} as const;

// The lists follow etcd's api/v3rpc/rpctypes/error.go and server/auth/store.go. Any other error, such as a
// timeout or a cancellation, has an unknown outcome, and the next request goes to another member.

/** Rejections that a new auth token resolves. */
const STALE_LOGIN = [
  'invalid auth token',
  'revision of auth store is old',
  'revision in header is old',
  Said.noUser,
];
/** Rejections that every member would repeat. */
const REJECTED = [
  ...STALE_LOGIN,
  Said.noLease,
  Said.noKey,
  Said.noRight,
  Said.wrongPassword,
  Said.noAuth,
  Said.tooManyOps,
  Said.corrupt,
  'user name not found',
  'user not found',
  'key is not provided',
  'value is provided',
  'lease is provided',
  'duplicate key given',
  'invalid sort option',
  'required revision',
  'lease already exists',
  'too large lease TTL',
  'request is too large',
];
/** Rejections by one member, before it proposes the request. */
const REJECTED_BY_MEMBER = [Said.noLeader, Said.learner, 'not leader', 'not capable', 'too many requests'];
/**
 * Unknown outcomes that are no reason to change members. etcd applies the write that exceeds its quota and
 * then reports the error. A member that knows of a new leader is healthy, and the next may be the old leader.
 */
const UNKNOWN_ON_HEALTHY_MEMBER = [Said.noSpace, Said.newLeader];
/** What the client says of requests that never left. */
const UNSENT = /^(\S+ )?(No connection established|Name resolution failed)/;
/** Some releases pass errors of the auth store on untranslated. */
const FROM_SERVER = /^(etcdserver|auth): /;

/** A call that came to nothing, and what that means. */
export class EtcdFailure extends Error {
  constructor(
    message: string,
    /** Nothing of it was carried out, nor will be. */
    readonly isDenied: boolean,
    /** Another member may be able to do it. */
    readonly isOfMember: boolean,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }

  get isStaleLogin(): boolean {
    return STALE_LOGIN.some((words) => this.message.includes(words));
  }

  says(words: string): boolean {
    return this.message.includes(words);
  }

  /** Of what the gRPC client reports. */
  static of(error: unknown): EtcdFailure {
    if (error instanceof EtcdFailure) return error;
    const said = (error as { readonly details?: unknown }).details;
    const details = typeof said === 'string' && said !== '' ? said : errorMessage(error);
    if (!FROM_SERVER.test(details)) {
      const isUnsent = UNSENT.test(details);
      return new EtcdFailure(plain(details), isUnsent, true, { cause: error });
    }
    const message = details.replace(FROM_SERVER, '');
    const isIn = (list: readonly string[]): boolean => list.some((words) => message.includes(words));
    const isDenied = isIn(REJECTED) || isIn(REJECTED_BY_MEMBER);
    const isOfMember = !isIn(REJECTED) && !isIn(UNKNOWN_ON_HEALTHY_MEMBER);
    return new EtcdFailure(message, isDenied, isOfMember, { cause: error });
  }
}

/** Without what only helps to find faults in the client. */
function plain(details: string): string {
  const reason = /Last error: (?:Error: )?([^.]*(?:\.\d[^.]*)*)/.exec(details)?.[1];
  return reason === undefined || reason === 'null' ? details : `no connection: ${reason.trim()}`;
}

export function isRefusal(error: unknown, words: string): boolean {
  return error instanceof EtcdFailure && error.says(words);
}
