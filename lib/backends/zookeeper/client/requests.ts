/** Encoders and decoders for the ZooKeeper operations that locks and documents need. */
import { JuteReader, JuteWriter } from './jute.js';
import { Code, ZookeeperRejection } from './zookeeper-failure.js';

export interface Request<T> {
  readonly type: number;
  write(to: JuteWriter): void;
  read(from: JuteReader): T;
}

/** Node metadata. */
export interface Stat {
  /** The ID of the creating transaction, which increases monotonically. */
  readonly czxid: bigint;
  /** By the server's clock. */
  readonly createdAtMs: number;
  /** By the server's clock. */
  readonly writtenAtMs: number;
  /** The number of data changes. */
  readonly version: number;
  /** The owning session, or 0 for a persistent node. */
  readonly ephemeralOwner: bigint;
}

export interface Created {
  readonly path: string;
  readonly stat: Stat;
}

export interface Node {
  readonly data: Buffer;
  readonly stat: Stat;
}

export interface Acl {
  readonly scheme: string;
  readonly id: string;
}

export const OPEN_ACL: Acl = { scheme: 'world', id: 'anyone' };
/** Admits only clients with the creator's credentials. */
export const CREATOR_ACL: Acl = { scheme: 'auth', id: '' };

const ALL_PERMISSIONS = 31;

/** The server deletes a `container` after its last child. */
export type Kind = 'persistent' | 'ephemeral' | 'ephemeral-sequential' | 'container';

const FLAGS: Readonly<Record<Kind, number>> = {
  persistent: 0,
  ephemeral: 1,
  'ephemeral-sequential': 3,
  container: 4,
};

const Op = {
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  setData: 5,
  getChildren: 8,
  sync: 9,
  check: 13,
  multi: 14,
  create2: 15,
  removeWatches: 18,
  createContainer: 19,
  getEphemerals: 103,
  closeSession: -11,
} as const;

/** A single server answers other operations, and the leader alone answers `sync`. */
const BY_MAJORITY: ReadonlySet<number> = new Set([
  Op.create,
  Op.delete,
  Op.setData,
  Op.multi,
  Op.create2,
  Op.createContainer,
]);

/** Whether a response proves that a quorum committed the request. */
export function needsMajority({ type }: Request<unknown>): boolean {
  return BY_MAJORITY.has(type);
}

const ANY_VERSION = -1;
const ON_DATA = 2;
const nothing = (): void => undefined;

function readStat(from: JuteReader): Stat {
  const czxid = from.long();
  from.long();
  const createdAtMs = Number(from.long());
  const writtenAtMs = Number(from.long());
  const version = from.int();
  from.int();
  from.int();
  const ephemeralOwner = from.long();
  from.int();
  from.int();
  from.long();
  return { czxid, createdAtMs, writtenAtMs, version, ephemeralOwner };
}

export function create(path: string, kind: Kind, access: Acl, data = ''): Request<Created> {
  return {
    type: kind === 'container' ? Op.createContainer : Op.create2,
    write: (to) => {
      to.text(path).text(data);
      to.int(1).int(ALL_PERMISSIONS).text(access.scheme).text(access.id);
      to.int(FLAGS[kind]);
    },
    read: (from) => ({ path: from.text(), stat: readStat(from) }),
  };
}

export function remove(path: string, version = ANY_VERSION): Request<void> {
  return { type: Op.delete, write: (to) => void to.text(path).int(version), read: nothing };
}

/** Rejected if the node is missing, but the watch is set even then. */
export function exists(path: string, watch = false): Request<Stat> {
  return { type: Op.exists, write: (to) => void to.text(path).bool(watch), read: readStat };
}

export function getData(path: string, watch = false): Request<Node> {
  return {
    type: Op.getData,
    write: (to) => void to.text(path).bool(watch),
    // Copied, so that the receive buffer is not retained.
    read: (from) => ({ data: Buffer.from(from.bytes()), stat: readStat(from) }),
  };
}

export function setData(path: string, data: string): Request<void> {
  return { type: Op.setData, write: (to) => void to.text(path).text(data).int(ANY_VERSION), read: nothing };
}

export function getChildren(path: string, watch = false): Request<string[]> {
  return {
    type: Op.getChildren,
    write: (to) => void to.text(path).bool(watch),
    read: (from) => from.list(() => from.text()),
  };
}

/** Lists the paths of this session's ephemeral nodes. Requires ZooKeeper 3.6. */
export function getEphemerals(prefix: string): Request<string[]> {
  return {
    type: Op.getEphemerals,
    write: (to) => void to.text(prefix),
    read: (from) => from.list(() => from.text()),
  };
}

/** Ends a watch that `getData` or `exists` has set. */
export function removeWatch(path: string): Request<void> {
  return { type: Op.removeWatches, write: (to) => void to.text(path).int(ON_DATA), read: nothing };
}

/** Subsequent reads are at least as recent as the leader's state when it received this request. */
export function sync(path: string): Request<void> {
  return { type: Op.sync, write: (to) => void to.text(path), read: nothing };
}

/** Asserts within a transaction that the node exists. */
export function check(path: string): Request<void> {
  return { type: Op.check, write: (to) => void to.text(path).int(ANY_VERSION), read: nothing };
}

export function closeSession(): Request<void> {
  return { type: Op.closeSession, write: nothing, read: nothing };
}

/**
 * Applies the operations atomically.
 *
 * @param onSetData receives the result of each `setData`
 * @returns the index and error of the first rejected operation, or undefined on success
 */
export function multi(
  parts: readonly Request<unknown>[],
  onSetData: (stat: Stat) => void = nothing,
): Request<{ readonly index: number; readonly refusal: ZookeeperRejection } | undefined> {
  return {
    type: Op.multi,
    write: (to) => {
      for (const part of parts) {
        to.int(part.type).bool(false).int(-1);
        part.write(to);
      }
      to.int(-1).bool(true).int(-1);
    },
    read: (from) => {
      let hasFailed = false;
      for (let index = 0; index < parts.length; index++) {
        const type = from.int();
        from.bool();
        from.int();
        if (type !== -1) {
          // The results of delete and check have only a header.
          if (type === Op.setData) onSetData(readStat(from));
          // Some versions answer create2 like create.
          else if (type === Op.create || type === Op.create2) from.text();
          if (type === Op.create2) readStat(from);
          continue;
        }
        hasFailed = true;
        const code = from.int();
        // 0 means rolled back because of a later operation.
        if (code !== 0) return { index, refusal: new ZookeeperRejection(code) };
      }
      if (hasFailed) throw new RangeError('the transaction failed without an error code');
      return undefined;
    },
  };
}

export function isUnimplemented(error: unknown): boolean {
  return error instanceof ZookeeperRejection && error.code === Code.unimplemented;
}
