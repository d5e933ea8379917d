import { createHash } from 'node:crypto';
import type { Claim, LockMode } from '../../spi/lock-backend.js';

/**
 * A node below that of its key, which holds it, waits for it, or keeps it busy for a while. Its name says all that others
 * have to know: `x-q3…9A-1000a2b3c4d0000-0000000042`, by mode, owner, session and number.
 */
export interface LockNode {
  readonly name: string;
  readonly mode: LockMode;
  readonly take: number;
  readonly of: number;
  /**
   * Undefined while it ends with its session. The others go at their time, by the servers' clock: `lasting` belongs to its
   * owner until then, `lingering` to nobody.
   */
  readonly timed: Timed | undefined;
  readonly ownerId: string;
  /** By which it was made, and with which it ends. */
  readonly sessionId: string;
  /** A signed 32-bit integer; see {@link isExhausted}. */
  readonly sequence: number;
}

export type Timed = 'lasting' | 'lingering';

/** Of any process; what does not look like that is somebody else's, and left alone. The server counts the sign as a digit. */
const NAME = /^([tl]?)(?:([xs])|p(\d+)\.(\d+))-([\w-]{16})-([0-9a-f]{1,16})-(\d{10}|-\d{9,10})$/;

/** The child of a key that the claims of the simple recipe compete for. */
export const MUTEX_NODE = 'lock';

const LETTERS = { exclusive: 'x', shared: 's' } as const;

export function parseNode(name: string): LockNode | undefined {
  const [, time, letter, take = 1, of, ownerId, sessionId, sequence] = NAME.exec(name) ?? [];
  if (ownerId === undefined || sessionId === undefined) return undefined;
  const mode = letter === 'x' ? 'exclusive' : letter === 's' ? 'shared' : 'permits';
  return {
    name,
    mode,
    take: Number(take),
    of: mode === 'permits' ? Number(of) : mode === 'exclusive' ? 1 : 0,
    timed: time === 't' ? 'lasting' : time === 'l' ? 'lingering' : undefined,
    ownerId,
    sessionId,
    sequence: Number(sequence),
  };
}

/** The nodes among these children, first come first. */
export function queueOf(children: readonly string[]): LockNode[] {
  const nodes = children.flatMap((name) => parseNode(name) ?? []);
  // the difference of 32 bits keeps the order over the overflow
  return nodes.sort((a, b) => (a.sequence - b.sequence) | 0);
}

/**
 * Whether a node was created after its key's counter ran out, so that its number says nothing about its order.
 * The stored counter stays at its maximum, and concurrent creations get negative numbers, which repeat too.
 */
export function isExhausted({ sequence }: LockNode): boolean {
  return sequence === 2 ** 31 - 1 || sequence < 0;
}

/** What a name begins with, up to the number that the server puts behind it. */
export function stemOf({ mode, take, of, owner }: Claim, sessionId: string): string {
  const share = mode === 'permits' ? `p${take}.${of}` : LETTERS[mode];
  return `${share}-${ownerIdOf(owner)}-${sessionId}-`;
}

/** The name of a node that takes the place of another one, in the same transaction. */
export function successorOf(node: LockNode, sessionId: string, timed: Timed | undefined): string {
  const { mode, take, of, ownerId, sequence } = node;
  const share = mode === 'permits' ? `p${take}.${of}` : LETTERS[mode];
  const number = `${sequence < 0 ? '-' : ''}${String(Math.abs(sequence)).padStart(10, '0')}`;
  const time = timed === undefined ? '' : timed === 'lasting' ? 't' : 'l';
  return `${time}${share}-${ownerId}-${sessionId}-${number}`;
}

/** 96 bits of an owner, so that names are short however long owners are. */
export function ownerIdOf(owner: string): string {
  return createHash('sha256').update(owner).digest('base64url').slice(0, 16);
}

/** Sessions have 64 bits, of which the highest may be set. */
export function sessionIdOf(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** A key as the name of one node. */
export function nameOfKey(key: string): string {
  return key.replaceAll('/', '%2F');
}

/** Undefined for what is no key: all keys have a colon, behind their prefix. */
export function keyOfName(name: string): string | undefined {
  return name.includes(':') ? name.replaceAll('%2F', '/') : undefined;
}
