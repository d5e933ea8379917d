import { errorMessage } from '../../../seam/errors.js';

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
} as const;

/** By these a login has ended, and another one helps. */
const STALE_LOGIN = ['invalid auth token', 'revision of auth store is old'];
/** What a server says when it does not know itself what became of a request. */
const UNDECIDED = /timed out|leader changed|server stopped|unhealthy|too many requests/;
/** What the client says of requests that never left. */
const UNSENT = /^(\S+ )?(No connection established|Name resolution failed)/;
const FROM_SERVER = 'etcdserver: ';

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
    if (!details.startsWith(FROM_SERVER)) {
      const isUnsent = UNSENT.test(details);
      return new EtcdFailure(plain(details), isUnsent, true, { cause: error });
    }
    const words = details.slice(FROM_SERVER.length);
    const isUndecided = UNDECIDED.test(words);
    // one that knows of the new leader is well, and the next in the list may be the old one
    const isOfMember = isUndecided ? !words.includes(Said.newLeader) : words.includes(Said.noLeader);
    return new EtcdFailure(words, !isUndecided, isOfMember, { cause: error });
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
