import { createHash } from 'node:crypto';
import type { Claim, LockMode } from '../../spi/lock-backend.js';

/**
 * The stored format of a holder or waiter. The node's name encodes mode, owner, session and sequence number, as in
 * `x-q3…9A-1000a2b3c4d0000-0000000042`, so listing a key's children yields its queue.
 */
export interface LockNode {
  readonly name: string;
  readonly mode: LockMode;
  readonly take: number;
  readonly of: number;
  /**
   * Undefined for an ephemeral node. Timed nodes expire by the server's clock: `lasting` is still held, and `lingering`
   * is released but keeps the key busy.
   */
  readonly timed: Timed | undefined;
  readonly ownerId: string;
  /** The session that created the node. */
  readonly sessionId: string;
  /** A signed 32-bit integer; see {@link isExhausted}. */
  readonly sequence: number;
}

export type Timed = 'lasting' | 'lingering';

/** Other names are foreign and ignored. The server's padding counts a minus sign as a digit. */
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

/** Returns the lock nodes in FIFO order. */
export function queueOf(children: readonly string[]): LockNode[] {
  const nodes = children.flatMap((name) => parseNode(name) ?? []);
  // A 32-bit difference preserves the order across an overflow.
  return nodes.sort((a, b) => (a.sequence - b.sequence) | 0);
}

/**
 * Whether a node was created after its key's counter ran out, so that its number says nothing about its order.
 * The stored counter stays at its maximum, and concurrent creations get negative numbers, which repeat too.
 */
export function isExhausted({ sequence }: LockNode): boolean {
  return sequence === 2 ** 31 - 1 || sequence < 0;
}

/** The name without the sequence number, which the server appends. */
export function stemOf({ mode, take, of, owner }: Claim, sessionId: string): string {
  const share = mode === 'permits' ? `p${take}.${of}` : LETTERS[mode];
  return `${share}-${ownerIdOf(owner)}-${sessionId}-`;
}

/** The name of a replacement node with the same queue position. */
export function successorOf(node: LockNode, sessionId: string, timed: Timed | undefined): string {
  const { mode, take, of, ownerId, sequence } = node;
  const share = mode === 'permits' ? `p${take}.${of}` : LETTERS[mode];
  const number = `${sequence < 0 ? '-' : ''}${String(Math.abs(sequence)).padStart(10, '0')}`;
  const time = timed === undefined ? '' : timed === 'lasting' ? 't' : 'l';
  return `${time}${share}-${ownerId}-${sessionId}-${number}`;
}

/** A 96-bit hash, which keeps names short. */
export function ownerIdOf(owner: string): string {
  return createHash('sha256').update(owner).digest('base64url').slice(0, 16);
}

/** Formats the ID as unsigned, because its highest bit may be set. */
export function sessionIdOf(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Escapes a key as one path segment. */
export function nameOfKey(key: string): string {
  return key.replaceAll('/', '%2F');
}

/** Undefined for a foreign node. Every lock key has a colon after its prefix. */
export function keyOfName(name: string): string | undefined {
  return name.includes(':') ? name.replaceAll('%2F', '/') : undefined;
}
