/** ZooKeeper's error codes, and the errors of the client. */

export const Code = {
  unimplemented: -6,
  noNode: -101,
  noAuth: -102,
  badVersion: -103,
  nodeExists: -110,
  notEmpty: -111,
  sessionExpired: -112,
  authFailed: -115,
  sessionMoved: -118,
  notReadOnly: -119,
} as const;

const MESSAGES: ReadonlyMap<number, string> = new Map([
  [-2, 'the other operations of the transaction were not carried out'],
  [-5, 'it could not parse the request'],
  [Code.unimplemented, 'it does not support that operation'],
  [-7, 'the operation timed out'],
  [-8, 'the request is invalid'],
  [Code.noNode, 'there is no such node'],
  [Code.noAuth, 'permission denied'],
  [Code.badVersion, 'the node version does not match'],
  [-108, 'an ephemeral node cannot have children'],
  [Code.nodeExists, 'the node already exists'],
  [Code.notEmpty, 'the node has children'],
  [Code.sessionExpired, 'the session has expired'],
  [-114, 'the ACL is invalid'],
  [Code.authFailed, 'it does not accept the credentials'],
  [Code.sessionMoved, 'the session has moved to another server'],
  [Code.notReadOnly, 'it is read-only because it has lost its quorum'],
  [-125, 'a quota is exceeded'],
  [-127, 'it is overloaded'],
]);

/** The server rejected the request; nothing was changed. */
export class ZookeeperRejection extends Error {
  override readonly name = 'ZookeeperRefusal';

  constructor(readonly code: number) {
    super(MESSAGES.get(code) ?? `it returned error ${code}`);
  }
}

/** The request got no usable response. */
export class ZookeeperConnectionLoss extends Error {
  override readonly name = 'ZookeeperSilence';

  /** @param wasSent whether the request may have been applied */
  constructor(
    message: string,
    readonly wasSent: boolean,
    cause?: unknown,
  ) {
    super(message, cause === undefined ? undefined : { cause });
  }
}

export function isRejection(error: unknown, code: number): boolean {
  return error instanceof ZookeeperRejection && error.code === code;
}

/** Avoids `instanceof`, which fails for errors from another realm, as in Jest. */
export function messageOf(error: unknown): string {
  const { message = '', errors = [] } = (error ?? {}) as { message?: unknown; errors?: readonly unknown[] };
  if (message !== '') return String(message);
  // An AggregateError from a host with several addresses.
  return errors.length > 0 ? messageOf(errors[0]) : 'it cannot be reached';
}
