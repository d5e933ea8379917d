import type { Clock } from '../../../common/time/clock.js';
import { Lazy } from '../../../common/async/lazy.js';
import { createPath } from '../client/create-path.js';
import { create, multi, remove, setData, type Acl, type Request } from '../client/requests.js';
import type { Session } from '../client/session.js';
import {
  Code,
  isRejection,
  ZookeeperConnectionLoss,
  ZookeeperRejection,
} from '../client/zookeeper-failure.js';
import type { KnownServers } from '../lock-tree.js';
import { newVersion } from './document-format.js';
import { ServerClock } from './server-clock.js';

/**
 * Sends the requests for documents, in a session that is opened on first use and holds no locks. A connection answers
 * in order and closes on an oversized request, so sharing one would endanger renewals.
 */
export class DocumentClient {
  private readonly current: Lazy<Session>;
  private readonly probe = new Lazy(() => this.probeTime());
  private readonly serverClock: ServerClock;
  isClosed = false;

  constructor(
    readonly clock: Clock,
    private readonly folder: string,
    readonly access: Acl,
    private readonly servers: KnownServers,
    openSession: (onExpired: () => void) => Promise<Session>,
  ) {
    this.current = new Lazy(() => openSession(() => this.current.reset()));
    this.serverClock = new ServerClock(clock, servers.aheadMs);
  }

  /** Servers with containers also support `removeWatches`. */
  get canRemoveWatches(): boolean {
    return this.servers.hasContainers;
  }

  async session(): Promise<Session> {
    if (this.isClosed) throw new ZookeeperConnectionLoss('the backend was stopped', false);
    return this.current.get();
  }

  call<T>(request: Request<T>): Promise<T> {
    return this.inSession((session) => session.call(request));
  }

  /** Returns undefined if the node does not exist. */
  find<T>(request: Request<T>): Promise<T | undefined> {
    return this.call(request).catch((error: unknown) => {
      if (isRejection(error, Code.noNode)) return undefined;
      throw error;
    });
  }

  createPath(path: string): Promise<void> {
    return this.inSession((session) => createPath(session, path, this.access));
  }

  /** Applies all operations or rejects. */
  commit(operations: readonly Request<unknown>[]): Promise<void> {
    return this.inSession(async (session) => {
      const sentAtMs = this.clock.now();
      const rejected = await session.call(
        multi(operations, ({ writtenAtMs }) => this.serverClock.record(writtenAtMs, sentAtMs)),
      );
      if (rejected) throw rejected.refusal;
    });
  }

  async serverTimeMs(): Promise<number> {
    if (this.serverClock.isStale) await this.probe.get().finally(() => this.probe.reset());
    return this.serverClock.now();
  }

  async close(): Promise<void> {
    this.isClosed = true;
    const session = await this.current.current?.catch(() => undefined);
    await session?.close();
  }

  /** Obtains a timestamp from a transaction that leaves no node. */
  private async probeTime(): Promise<void> {
    const path = `${this.folder}/.time-${newVersion()}`;
    try {
      await this.commit([create(path, 'persistent', this.access), setData(path, ''), remove(path)]);
    } catch (error) {
      if (!(error instanceof ZookeeperRejection)) throw error;
      // Reads must work without write permission, over quota and after a wipe.
      this.serverClock.keepEstimate();
    }
  }

  private async inSession<T>(work: (session: Session) => Promise<T>): Promise<T> {
    try {
      return await work(await this.session());
    } catch (error) {
      // Only an interruption: no locks are lost, and the next request opens another session.
      if (isRejection(error, Code.sessionExpired))
        throw new ZookeeperConnectionLoss('the session has expired', false, error);
      throw error;
    }
  }
}
