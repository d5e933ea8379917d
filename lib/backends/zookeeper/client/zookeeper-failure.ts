/** What a server answers instead of a result, by number. */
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

/** A server refused; nothing was changed. */
export class ZookeeperRejection extends Error {
  override readonly name = 'ZookeeperRefusal';

  constructor(readonly code: number) {
    super(MESSAGES.get(code) ?? `it returned error ${code}`);
  }
}

/** There was no answer: no connection, or it broke. */
export class ZookeeperConnectionLoss extends Error {
  override readonly name = 'ZookeeperSilence';

  /** @param wasSent whether a server may have carried it out */
  constructor(
    message: string,
    readonly wasSent: boolean,
    cause?: unknown,
  ) {
    super(message, cause === undefined ? undefined : { cause });
  }
}

/** Whether a server refused for that reason. */
export function isRejection(error: unknown, code: number): boolean {
  return error instanceof ZookeeperRejection && error.code === code;
}

/** What an error says. By its shape: one of another realm, as in Jest, is no instance of our `Error`. */
export function messageOf(error: unknown): string {
  const { message = '', errors = [] } = (error ?? {}) as { message?: unknown; errors?: readonly unknown[] };
  if (message !== '') return String(message);
  // a host with several addresses, of which none answers
  return errors.length > 0 ? messageOf(errors[0]) : 'it cannot be reached';
}
