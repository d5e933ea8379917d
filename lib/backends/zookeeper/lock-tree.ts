import type { Clock } from '../../common/clock.js';
import { quote } from '../../common/errors.js';
import { ExpiringSet } from '../../common/expiring-set.js';
import type { Session, WatchListener } from './client/session.js';
import {
  check,
  create,
  getChildren,
  getData,
  isUnknown,
  multi,
  remove,
  setData,
  sync,
  type Access,
  type Created,
  type Node,
  type Request,
} from './client/requests.js';
import { Code, isRefusal, ZookeeperSilence } from './client/zookeeper-failure.js';
import { GATE, lineOf, nameOfKey, sessionIdOf, successorOf, type LockNode, type Timed } from './node-name.js';

/** An empty container is removed by the servers after a minute; until then the node of a key is taken to be there. */
const KEY_LASTS_MS = 20_000;
const MOST_KEYS = 10_000;
/** One break may be anything; two in a row are the answer of a server that has no containers. */
const MOST_HANG_UPS = 2;
/** Upper bound for the name of a lock node, with the separator and the length prefix of its path. */
const MAX_NAME_BYTES = 80;

/** What is written into a node: for people, and for those who ask who is in the way. */
export interface LockData {
  readonly owner: string;
  /** Of the lease; how long it lingers, when it does. */
  readonly ttlMs: number;
  /** Where the node is not the one that was granted, but took its place. */
  readonly fence?: string;
}

/** What was learnt of the servers, in whichever session. */
export interface KnownServers {
  /** How far their clock is ahead of ours, by the one that told the time last. */
  aheadMs: number;
  hasContainers: boolean;
}

/** A lock node as it was read. */
export interface NodeState {
  readonly node: Node;
  readonly data: LockData;
  /** Local time before the request was sent. */
  readonly sentAtMs: number;
}

export interface Joined {
  /** Undefined when one has to wait without a node, behind all who are in the line. */
  readonly created: Created | undefined;
  readonly line: LockNode[];
}

/** The nodes of the locks, as one session works on them: `<folder>/<key>/<who holds or waits>`. */
export class LockTree {
  readonly sessionId: string;
  private readonly keys = new ExpiringSet(KEY_LASTS_MS, MOST_KEYS);
  private isShowingLife = false;

  constructor(
    readonly session: Session,
    private readonly clock: Clock,
    readonly folder: string,
    protected readonly access: Access,
    private readonly servers: KnownServers,
  ) {
    this.sessionId = sessionIdOf(session.id);
  }

  /** Whether the servers end a watch when they are asked to: those that know containers do. */
  get canForget(): boolean {
    return this.servers.hasContainers;
  }

  pathOf(key: string, name?: string): string {
    const path = `${this.folder}/${nameOfKey(key)}`;
    return name === undefined ? path : `${path}/${name}`;
  }

  /** Upper bound for the size of one claim's paths in a transaction. */
  pathBytes(key: string): number {
    return Buffer.byteLength(this.pathOf(key)) + MAX_NAME_BYTES;
  }

  /**
   * Tries what a lock needs.
   *
   * @param makes the folder as well, where it is missing
   */
  async prepare(makes: boolean): Promise<void> {
    await this.session.call(getData(this.folder)).catch((error: unknown) => {
      if (!makes || !isRefusal(error, Code.noNode)) throw error;
      return this.makeFolder(this.folder);
    });
    const { path } = await this.made(
      this.session.call(create(`${this.folder}/.try-`, 'ephemeral-sequential', this.access)),
    );
    await this.session.call(remove(path));
    this.servers.hasContainers = await this.supportsContainers();
  }

  /**
   * Some servers close the connection when asked for a container. That is tested only at startup, so that a
   * network failure later on is not mistaken for it. The folder exists, so nothing is created.
   */
  private async supportsContainers(): Promise<boolean> {
    for (let hangUps = 0; hangUps < MOST_HANG_UPS; hangUps++) {
      try {
        await this.session.call(create(this.folder, 'container', this.access));
        return true;
      } catch (error) {
        if (!(error instanceof ZookeeperSilence)) return !isUnknown(error);
        if (!error.wasSent) throw error;
      }
    }
    return false;
  }

  /**
   * Joins the line of a key, and reads it. Both leave together, and the answer to the second is no older than the first.
   */
  async join(key: string, stem: string, data: LockData): Promise<Joined> {
    for (let isNew = !this.keys.has(key, this.clock.now()); ; isNew = true) {
      const parent = isNew ? this.makeKey(key) : undefined;
      const created = this.made(this.enter(key, stem, data));
      const line = this.session.call(getChildren(this.pathOf(key)));
      const [made, seen, named] = await Promise.allSettled([created, line, parent]);
      if (made.status === 'rejected') {
        // the node of the key was removed meanwhile; it is made anew
        if (isRefusal(made.reason, Code.noNode) && !(isNew && named.status === 'rejected')) continue;
        // only then the one is the reason for the other; else it may be there
        const isWithoutKey = isRefusal(made.reason, Code.noNode) && named.status === 'rejected';
        throw isWithoutKey ? named.reason : made.reason;
      }
      this.keys.add(key, this.clock.now());
      if (seen.status === 'rejected') throw new JoinedUnseen(made.value, seen.reason);
      return { created: made.value, line: lineOf(seen.value) };
    }
  }

  protected enter(key: string, stem: string, data: LockData): Promise<Created> {
    return this.session.call(
      create(this.pathOf(key, stem), 'ephemeral-sequential', this.access, textOf(data)),
    );
  }

  /** The line of a key, by the leader's word: a follower may lag behind. Empty where there is none. */
  async line(key: string): Promise<LockNode[]> {
    const [, line] = await Promise.all([this.session.call(sync(this.pathOf(key))), this.lineHere(key)]);
    return line;
  }

  /** The same by the word of the server that we are connected to: it knows of all that it has told us. */
  async lineHere(key: string): Promise<LockNode[]> {
    return lineOf(await this.session.call(getChildren(this.pathOf(key))).catch(emptyWithout));
  }

  /** Whether a node is there, by the word of a majority. */
  async isThere(key: string, name: string): Promise<boolean> {
    return (await this.session.call(multi([check(this.pathOf(key, name))]))) === undefined;
  }

  /** Has a majority hear of the session, unless it has of late. */
  showLife(everyMs: number): void {
    if (this.isShowingLife || this.clock.now() - this.session.agreedAtMs < everyMs) return;
    this.isShowingLife = true;
    const settle = (): void => void (this.isShowingLife = false);
    this.session.call(multi([check(this.folder)])).then(settle, settle);
  }

  /** Undefined when it has gone. */
  async read(key: string, name: string, watch?: WatchListener): Promise<NodeState | undefined> {
    const sentAtMs = this.clock.now();
    const path = this.pathOf(key, name);
    if (watch) this.session.watch(path, watch);
    try {
      const node = await this.session.call(getData(path, watch !== undefined));
      return { node, data: dataOf(node.data), sentAtMs };
    } catch (error) {
      if (watch) this.session.unwatch(path, watch);
      if (isRefusal(error, Code.noNode)) return undefined;
      throw error;
    }
  }

  /** Tells of the next child of a key that comes or goes. */
  async watchLine(key: string, listener: WatchListener): Promise<LockNode[]> {
    const path = this.pathOf(key);
    this.session.watch(path, listener);
    try {
      return lineOf(await this.session.call(getChildren(path, true)));
    } catch (error) {
      this.session.unwatch(path, listener);
      return emptyWithout(error);
    }
  }

  /** Returns false if the node does not exist, or has another version than the given one. */
  async remove(key: string, name: string, version?: number): Promise<boolean> {
    const removed = this.session.call(remove(this.pathOf(key, name), version));
    // where nobody else cleans up; refused while there are others
    if (!this.servers.hasContainers) this.removeKey(key).catch(() => undefined);
    return removed.then(
      () => true,
      (error: unknown) => {
        if (isRefusal(error, Code.noNode) || isRefusal(error, Code.badVersion)) return false;
        throw error;
      },
    );
  }

  /** Deletes a timed node that had expired when it was read, unless it has been renewed since. */
  async removeIfExpired(key: string, name: string, state: NodeState): Promise<void> {
    if (this.wasExpired(state)) await this.remove(key, name, state.node.stat.version);
  }

  /** Deletes the node of a key, unless it has children. */
  async removeKey(key: string): Promise<void> {
    await this.session.call(remove(this.pathOf(key))).catch((error: unknown) => {
      if (!isRefusal(error, Code.notEmpty) && !isRefusal(error, Code.noNode)) throw error;
    });
  }

  /**
   * Resets an exhausted sequence counter by deleting the node of its key.
   *
   * @returns the queue that must drain first; empty once the counter is reset, by any process
   */
  async resetCounter(key: string): Promise<LockNode[]> {
    await this.removeKey(key);
    const path = this.pathOf(key);
    const names = await this.session.call(getChildren(path)).catch(emptyWithout);
    const line = lineOf(names);
    const foreign = line.length === 0 ? names.find((name) => name !== GATE) : undefined;
    if (foreign !== undefined)
      throw new Error(
        `the sequence counter of ${path} is exhausted, and its child ${quote(foreign)} prevents a reset; delete that node`,
      );
    // a new counter is far below half of its range
    return line.some(({ sequence }) => sequence < 0 || sequence > 2 ** 30) ? line : [];
  }

  /** Changes what is written in a node, by which those who watch it are told. */
  write(key: string, name: string, data: LockData): Promise<void> {
    return this.session.call(setData(this.pathOf(key, name), textOf(data)));
  }

  /**
   * Puts another node in the place of one: of this session, or one that goes at its time. Undefined when it has gone. The old
   * one is written first, so that whoever watches it hears of a change, and not that the way is clear.
   */
  async replace(
    key: string,
    node: LockNode,
    timed: Timed | undefined,
    data: LockData,
  ): Promise<string | undefined> {
    const name = successorOf(node, this.sessionId, timed);
    const kind = timed ? 'persistent' : 'ephemeral';
    const oldPath = this.pathOf(key, node.name);
    const parts: Request<unknown>[] = [setData(oldPath, textOf(data))];
    // recreating a node under its own name would reset the version that conditional deletes rely on
    if (name !== node.name)
      parts.push(remove(oldPath), create(this.pathOf(key, name), kind, this.access, textOf(data)));
    const refused = await this.session.call(multi(parts));
    if (!refused) return name;
    if (refused.refusal.code === Code.noNode) return undefined;
    throw refused.refusal;
  }

  /** How long a node that goes at its time has left, by the servers' clock. */
  leftMs({ node, data }: NodeState, atMs = this.clock.now()): number {
    return node.stat.writtenAtMs + data.ttlMs - (atMs + this.servers.aheadMs);
  }

  /** Judges by the time of the request, because a response may be arbitrarily old after a pause. */
  wasExpired(state: NodeState): boolean {
    return this.leftMs(state, state.sentAtMs) <= 0;
  }

  /** Each node that is made tells the time. */
  private async made(creation: Promise<Created>): Promise<Created> {
    const created = await creation;
    this.servers.aheadMs = created.stat.createdAtMs - this.clock.now();
    return created;
  }

  private async makeKey(key: string): Promise<void> {
    const { servers } = this;
    const path = this.pathOf(key);
    const kind = servers.hasContainers ? 'container' : 'persistent';
    try {
      await this.session.call(create(path, kind, this.access));
    } catch (error) {
      if (isRefusal(error, Code.nodeExists)) return;
      // somebody removed everything
      if (isRefusal(error, Code.noNode)) return this.makeFolder(this.folder);
      if (kind !== 'container' || !isUnknown(error)) throw error;
      servers.hasContainers = false;
      await this.makeKey(key);
    }
  }

  /** With all that it is in. */
  private async makeFolder(path: string): Promise<void> {
    const make = (): Promise<unknown> => this.session.call(create(path, 'persistent', this.access));
    try {
      await make().catch(async (error: unknown) => {
        const parent = path.slice(0, path.lastIndexOf('/'));
        if (!isRefusal(error, Code.noNode) || parent === '') throw error;
        await this.makeFolder(parent);
        await make();
      });
    } catch (error) {
      if (!isRefusal(error, Code.nodeExists)) throw error;
    }
  }
}

/** The node was made, and its line could not be read. */
export class JoinedUnseen extends Error {
  constructor(
    readonly created: Created,
    cause: unknown,
  ) {
    super('the wait queue could not be read', { cause });
  }
}

/** Of the node that was granted, whichever has its place now. */
export function fenceOf({ node, data }: NodeState): bigint {
  return data.fence === undefined ? node.stat.czxid : BigInt(data.fence);
}

function emptyWithout(error: unknown): [] {
  if (isRefusal(error, Code.noNode)) return [];
  throw error;
}

export function textOf({ owner, ttlMs, fence }: LockData): string {
  return [owner, ttlMs, ...(fence === undefined ? [] : [fence])].join(' ');
}

/** Anybody may write anything there. */
function dataOf(bytes: Buffer): LockData {
  const [owner = '', ttl, fence] = bytes.toString().split(' ');
  const ttlMs = Number(ttl);
  const isFence = fence !== undefined && /^\d+$/.test(fence);
  return { owner, ttlMs: Number.isFinite(ttlMs) ? ttlMs : 0, ...(isFence && { fence }) };
}
