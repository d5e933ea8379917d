import { JuteReader, JuteWriter } from './jute.js';
import { Code, ZookeeperRejection } from './zookeeper-failure.js';

/** One operation: its number, what is sent, and how the answer is read. */
export interface Request<T> {
  readonly type: number;
  write(to: JuteWriter): void;
  read(from: JuteReader): T;
}

/** What a server knows of a node beside its data. */
export interface Stat {
  /** The transaction that made it: above those of all nodes that were made before. */
  readonly czxid: bigint;
  /** When it was made, by the server's clock. */
  readonly createdAtMs: number;
  /** When its data were written last, by the same. */
  readonly writtenAtMs: number;
  /** How often its data were changed. */
  readonly version: number;
  /** The session that it ends with; 0 when it stays. */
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

/** Who may do what with a node. */
export interface Acl {
  readonly scheme: string;
  readonly id: string;
}

/** Everybody may do everything. */
export const OPEN_ACL: Acl = { scheme: 'world', id: 'anyone' };
/** Only who logs in like the one who makes it. */
export const CREATOR_ACL: Acl = { scheme: 'auth', id: '' };

const ALL_PERMISSIONS = 31;

/** How long a node lasts. A `container` goes when its last child has gone. */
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

/** The others are answered by one server, and `sync` by the leader alone. */
const BY_MAJORITY: ReadonlySet<number> = new Set([
  Op.create,
  Op.delete,
  Op.setData,
  Op.multi,
  Op.create2,
  Op.createContainer,
]);

/** Whether an answer says that a majority has carried it out. */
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

export function getData(path: string, watch = false): Request<Node> {
  return {
    type: Op.getData,
    write: (to) => void to.text(path).bool(watch),
    // a copy: the rest of what came with it need not be kept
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

/** Ends a watch that `getData` has set. */
export function removeWatch(path: string): Request<void> {
  return { type: Op.removeWatches, write: (to) => void to.text(path).int(ON_DATA), read: nothing };
}

/** What is read behind it is no older than the leader's state was when it came there. */
export function sync(path: string): Request<void> {
  return { type: Op.sync, write: (to) => void to.text(path), read: nothing };
}

/** A part of a transaction: the node is there. */
export function check(path: string): Request<void> {
  return { type: Op.check, write: (to) => void to.text(path).int(ANY_VERSION), read: nothing };
}

export function closeSession(): Request<void> {
  return { type: Op.closeSession, write: nothing, read: nothing };
}

/**
 * All of them in one transaction, or none.
 *
 * @returns the number of the first that was refused, and why; undefined when all were carried out
 */
export function multi(
  parts: readonly Request<unknown>[],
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
          // a delete and a check are answered by their heading alone
          if (type === Op.setData) readStat(from);
          // some versions answer the newer kind of create like the older one
          else if (type === Op.create || type === Op.create2) from.text();
          if (type === Op.create2) readStat(from);
          continue;
        }
        hasFailed = true;
        const code = from.int();
        // 0: it would have been carried out without a later one
        if (code !== 0) return { index, refusal: new ZookeeperRejection(code) };
      }
      if (hasFailed) throw new RangeError('the transaction failed without an error code');
      return undefined;
    },
  };
}

/** Whether a server refused it, though it would have known a newer kind. */
export function isUnimplemented(error: unknown): boolean {
  return error instanceof ZookeeperRejection && error.code === Code.unimplemented;
}
