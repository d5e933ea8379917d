/** The znode operations of the sequential lock recipe. */
import type { Clock } from '../../common/time/clock.js';
import { quote } from '../../common/errors/errors.js';
import { ExpiringSet } from '../../common/collections/expiring-set.js';
import { createPath } from './client/create-path.js';
import type { Session, WatchListener } from './client/session.js';
import {
  check,
  create,
  getChildren,
  getData,
  isUnimplemented,
  multi,
  remove,
  setData,
  sync,
  type Acl,
  type Created,
  type Node,
  type Request,
} from './client/requests.js';
import { Code, isRejection, ZookeeperConnectionLoss } from './client/zookeeper-failure.js';
import {
  MUTEX_NODE,
  queueOf,
  nameOfKey,
  sessionIdOf,
  successorOf,
  type LockNode,
  type Timed,
} from './node-name.js';

/** A key's node is assumed to exist for this long. The server deletes empty containers after a minute. */
const KEY_CACHE_MS = 20_000;
const MAX_KEYS = 10_000;
/** One disconnection can have any cause; two in a row indicate a server without containers. */
const MAX_DISCONNECTS = 2;
/** Upper bound for the name of a lock node, with the separator and the length prefix of its path. */
const MAX_NAME_BYTES = 80;

/** The data of a lock node, read by waiters and operators. */
export interface LockData {
  readonly owner: string;
  /** The lease TTL, or the duration of a lingering node. */
  readonly ttlMs: number;
  /** The original fencing token, if this node replaced the granted one. */
  readonly fence?: string;
}

/** Facts about the ensemble that all sessions share. */
export interface KnownServers {
  /** The server's clock minus the local clock, as last observed. */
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
  /** Undefined if the claim must wait without a node, behind the whole queue. */
  readonly created: Created | undefined;
  readonly waitQueue: LockNode[];
}

/** Accesses the nodes `<folder>/<key>/<holder or waiter>` through one session. */
export class LockTree {
  readonly sessionId: string;
  private readonly keys = new ExpiringSet(KEY_CACHE_MS, MAX_KEYS);
  private isHeartbeatInFlight = false;

  constructor(
    readonly session: Session,
    private readonly clock: Clock,
    readonly folder: string,
    protected readonly access: Acl,
    private readonly servers: KnownServers,
  ) {
    this.sessionId = sessionIdOf(session.id);
  }

  /** Servers with containers also support `removeWatches`. */
  get canRemoveWatches(): boolean {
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
   * Verifies privileges and detects server features.
   *
   * @param mayCreate creates a missing folder
   */
  async prepare(mayCreate: boolean): Promise<void> {
    await this.session.call(getData(this.folder)).catch((error: unknown) => {
      if (!mayCreate || !isRejection(error, Code.noNode)) throw error;
      return createPath(this.session, this.folder, this.access);
    });
    const { path } = await this.recordClockOffset(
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
    for (let hangUps = 0; hangUps < MAX_DISCONNECTS; hangUps++) {
      try {
        await this.session.call(create(this.folder, 'container', this.access));
        return true;
      } catch (error) {
        if (!(error instanceof ZookeeperConnectionLoss)) return !isUnimplemented(error);
        if (!error.wasSent) throw error;
      }
    }
    return false;
  }

  /** Joins and reads a queue. The requests are pipelined, so the read sees the new node. */
  async join(key: string, stem: string, data: LockData): Promise<Joined> {
    for (let isNew = !this.keys.has(key, this.clock.now()); ; isNew = true) {
      const parent = isNew ? this.createKey(key) : undefined;
      const created = this.recordClockOffset(this.createNode(key, stem, data));
      const waitQueue = this.session.call(getChildren(this.pathOf(key)));
      const [creation, seen, named] = await Promise.allSettled([created, waitQueue, parent]);
      if (creation.status === 'rejected') {
        // The key's node was deleted concurrently; the retry recreates it.
        if (isRejection(creation.reason, Code.noNode) && !(isNew && named.status === 'rejected')) continue;
        // Only then is the parent's failure the cause. Otherwise the lock node may exist.
        const isWithoutKey = isRejection(creation.reason, Code.noNode) && named.status === 'rejected';
        throw isWithoutKey ? named.reason : creation.reason;
      }
      this.keys.add(key, this.clock.now());
      if (seen.status === 'rejected') throw new QueueReadError(creation.value, seen.reason);
      return { created: creation.value, waitQueue: queueOf(seen.value) };
    }
  }

  protected createNode(key: string, stem: string, data: LockData): Promise<Created> {
    return this.session.call(
      create(this.pathOf(key, stem), 'ephemeral-sequential', this.access, textOf(data)),
    );
  }

  /** Reads the queue after a `sync`, because a follower may lag. Empty if the key has no node. */
  async readQueue(key: string): Promise<LockNode[]> {
    const [, waitQueue] = await Promise.all([
      this.session.call(sync(this.pathOf(key))),
      this.localQueue(key),
    ]);
    return waitQueue;
  }

  /** Reads without a `sync`. The result reflects all events that the connected server has sent. */
  async localQueue(key: string): Promise<LockNode[]> {
    return queueOf(await this.session.call(getChildren(this.pathOf(key))).catch(emptyIfMissing));
  }

  /** Checks through the quorum. */
  async exists(key: string, name: string): Promise<boolean> {
    return (await this.session.call(multi([check(this.pathOf(key, name))]))) === undefined;
  }

  /** Commits an empty transaction, unless the session has committed one recently. */
  heartbeat(everyMs: number): void {
    if (this.isHeartbeatInFlight || this.clock.now() - this.session.committedAtMs < everyMs) return;
    this.isHeartbeatInFlight = true;
    const settle = (): void => void (this.isHeartbeatInFlight = false);
    this.session.call(multi([check(this.folder)])).then(settle, settle);
  }

  /** Returns undefined if the node does not exist. */
  async read(key: string, name: string, watch?: WatchListener): Promise<NodeState | undefined> {
    const sentAtMs = this.clock.now();
    const path = this.pathOf(key, name);
    if (watch) this.session.watch(path, watch);
    try {
      const node = await this.session.call(getData(path, watch !== undefined));
      return { node, data: dataOf(node.data), sentAtMs };
    } catch (error) {
      if (watch) this.session.unwatch(path, watch);
      if (isRejection(error, Code.noNode)) return undefined;
      throw error;
    }
  }

  /** Reads the queue and watches for the next added or deleted child. */
  async watchQueue(key: string, listener: WatchListener): Promise<LockNode[]> {
    const path = this.pathOf(key);
    this.session.watch(path, listener);
    try {
      return queueOf(await this.session.call(getChildren(path, true)));
    } catch (error) {
      this.session.unwatch(path, listener);
      return emptyIfMissing(error);
    }
  }

  /** Returns false if the node does not exist, or has another version than the given one. */
  async remove(key: string, name: string, version?: number): Promise<boolean> {
    const removed = this.session.call(remove(this.pathOf(key, name), version));
    // Without containers, clients clean up. This is rejected while other children exist.
    if (!this.servers.hasContainers) this.removeKey(key).catch(() => undefined);
    return removed.then(
      () => true,
      (error: unknown) => {
        if (isRejection(error, Code.noNode) || isRejection(error, Code.badVersion)) return false;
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
      if (!isRejection(error, Code.notEmpty) && !isRejection(error, Code.noNode)) throw error;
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
    const names = await this.session.call(getChildren(path)).catch(emptyIfMissing);
    const waitQueue = queueOf(names);
    const foreign = waitQueue.length === 0 ? names.find((name) => name !== MUTEX_NODE) : undefined;
    if (foreign !== undefined)
      throw new Error(
        `the sequence counter of ${path} is exhausted, and its child ${quote(foreign)} prevents a reset; delete that node`,
      );
    // a new counter is far below half of its range
    return waitQueue.some(({ sequence }) => sequence < 0 || sequence > 2 ** 30) ? waitQueue : [];
  }

  /** Sets a node's data, which triggers its watchers. */
  write(key: string, name: string, data: LockData): Promise<void> {
    return this.session.call(setData(this.pathOf(key, name), textOf(data)));
  }

  /**
   * Atomically replaces a node with an ephemeral or timed one. Returns undefined if it is gone. The old node is written
   * first, so that watchers see a change and do not mistake the deletion for a release.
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
    const rejected = await this.session.call(multi(parts));
    if (!rejected) return name;
    if (rejected.refusal.code === Code.noNode) return undefined;
    throw rejected.refusal;
  }

  /** The remaining TTL of a timed node, by the server's clock. */
  leftMs({ node, data }: NodeState, atMs = this.clock.now()): number {
    return node.stat.writtenAtMs + data.ttlMs - (atMs + this.servers.aheadMs);
  }

  /** Judges by the time of the request, because a response may be arbitrarily old after a pause. */
  wasExpired(state: NodeState): boolean {
    return this.leftMs(state, state.sentAtMs) <= 0;
  }

  private async recordClockOffset(creation: Promise<Created>): Promise<Created> {
    const created = await creation;
    this.servers.aheadMs = created.stat.createdAtMs - this.clock.now();
    return created;
  }

  private async createKey(key: string): Promise<void> {
    const { servers } = this;
    const path = this.pathOf(key);
    const kind = servers.hasContainers ? 'container' : 'persistent';
    try {
      await this.session.call(create(path, kind, this.access));
    } catch (error) {
      if (isRejection(error, Code.nodeExists)) return;
      // The folder was deleted.
      if (isRejection(error, Code.noNode)) return createPath(this.session, this.folder, this.access);
      if (kind !== 'container' || !isUnimplemented(error)) throw error;
      servers.hasContainers = false;
      await this.createKey(key);
    }
  }
}

/** The node was created, but its queue could not be read. */
export class QueueReadError extends Error {
  constructor(
    readonly created: Created,
    cause: unknown,
  ) {
    super('the wait queue could not be read', { cause });
  }
}

/** The fencing token of the original grant, even if its node was replaced. */
export function fenceOf({ node, data }: NodeState): bigint {
  return data.fence === undefined ? node.stat.czxid : BigInt(data.fence);
}

function emptyIfMissing(error: unknown): [] {
  if (isRejection(error, Code.noNode)) return [];
  throw error;
}

export function textOf({ owner, ttlMs, fence }: LockData): string {
  return [owner, ttlMs, ...(fence === undefined ? [] : [fence])].join(' ');
}

/** Tolerates arbitrary data from other clients. */
function dataOf(bytes: Buffer): LockData {
  const [owner = '', ttl, fence] = bytes.toString().split(' ');
  const ttlMs = Number(ttl);
  const isFence = fence !== undefined && /^\d+$/.test(fence);
  return { owner, ttlMs: Number.isFinite(ttlMs) ? ttlMs : 0, ...(isFence && { fence }) };
}
