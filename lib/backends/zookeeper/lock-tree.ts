import type { Clock } from '../../seam/clock.js';
import { Recent } from '../recent.js';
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
} from './client/requests.js';
import { Code, isRefusal, ZookeeperSilence } from './client/zookeeper-failure.js';
import { lineOf, nameOfKey, sessionIdOf, successorOf, type LockNode, type Timed } from './node-name.js';

/** An empty container is removed by the servers after a minute; until then the node of a key is taken to be there. */
const KEY_LASTS_MS = 20_000;
const MOST_KEYS = 10_000;
/** One break may be anything; two in a row are the answer of a server that has no containers. */
const MOST_HANG_UPS = 2;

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
  /** How often they hung up on whoever asked for a container, in a row. */
  hangUps: number;
}

export interface Joined {
  /** Undefined when one has to wait without a node, behind all who are in the line. */
  readonly created: Created | undefined;
  readonly line: LockNode[];
}

/** The nodes of the locks, as one session works on them: `<folder>/<key>/<who holds or waits>`. */
export class LockTree {
  readonly sessionId: string;
  private readonly keys = new Recent(KEY_LASTS_MS, MOST_KEYS);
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
  async read(
    key: string,
    name: string,
    watch?: WatchListener,
  ): Promise<{ node: Node; data: LockData } | undefined> {
    const path = this.pathOf(key, name);
    if (watch) this.session.watch(path, watch);
    try {
      const node = await this.session.call(getData(path, watch !== undefined));
      return { node, data: dataOf(node.data) };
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

  /** True when it was there. */
  async remove(key: string, name: string): Promise<boolean> {
    const removed = this.session.call(remove(this.pathOf(key, name)));
    // where nobody else cleans up; refused while there are others
    if (!this.servers.hasContainers) this.session.call(remove(this.pathOf(key))).catch(() => undefined);
    return removed.then(
      () => true,
      (error: unknown) => {
        if (isRefusal(error, Code.noNode)) return false;
        throw error;
      },
    );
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
    const refused = await this.session.call(
      multi([
        setData(this.pathOf(key, node.name), textOf(data)),
        remove(this.pathOf(key, node.name)),
        create(this.pathOf(key, name), kind, this.access, textOf(data)),
      ]),
    );
    if (!refused) return name;
    if (refused.refusal.code === Code.noNode) return undefined;
    throw refused.refusal;
  }

  /** How long a node that goes at its time has left, by the servers' clock. */
  leftMs({ node, data }: { node: Node; data: LockData }): number {
    return node.stat.writtenAtMs + data.ttlMs - (this.clock.now() + this.servers.aheadMs);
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
      servers.hangUps = 0;
    } catch (error) {
      if (isRefusal(error, Code.nodeExists)) return void (servers.hangUps = 0);
      // somebody removed everything
      if (isRefusal(error, Code.noNode)) return this.makeFolder(this.folder);
      // some servers hang up when they are asked for a container
      if (error instanceof ZookeeperSilence && error.wasSent) servers.hangUps++;
      const isRefused = isUnknown(error) || servers.hangUps >= MOST_HANG_UPS;
      if (!servers.hasContainers || !isRefused) throw error;
      servers.hasContainers = false;
      if (isUnknown(error)) await this.makeKey(key);
      else throw error;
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
export function fenceOf({ node, data }: { node: Node; data: LockData }): bigint {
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
