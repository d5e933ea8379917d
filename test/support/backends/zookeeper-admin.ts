import { Connection, type SessionTicket } from '../../../lib/backends/zookeeper/client/connection.js';
import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import {
  closeSession,
  getChildren,
  type Acl,
  type Request,
} from '../../../lib/backends/zookeeper/client/requests.js';
import { Code, isRejection } from '../../../lib/backends/zookeeper/client/zookeeper-failure.js';
import { systemClock } from '../../../lib/common/time/clock.js';

const OP_SET_ACL = 7;
export const Permissions = { read: 1, allButAdmin: 15 } as const;

export function setAcl(path: string, { scheme, id }: Acl, permissions: number): Request<void> {
  return {
    type: OP_SET_ACL,
    write: (to) => void to.text(path).int(1).int(permissions).text(scheme).text(id).int(-1),
    read: () => undefined,
  };
}

/** Closes another client's session, as an administrator or a duplicate connection would. */
export async function endSession(port: number, ticket: SessionTicket): Promise<void> {
  const way = { clock: systemClock, tls: undefined, login: undefined };
  const listener = { onEvent: () => undefined, onCommitted: () => undefined, onEnd: () => undefined };
  const host = { host: '127.0.0.1', port };
  for (;;) {
    // The server keeps one connection per session and the original client reconnects immediately, so retry.
    const connection = await Connection.open(host, way, ticket, 0n, 5_000, listener).catch(() => undefined);
    if (connection?.ticket.id === 0n) return connection.close(new Error('done'));
    await connection?.send(closeSession()).catch(() => undefined);
    connection?.close(new Error('once more'));
  }
}

/** A client for inspecting and modifying znodes directly. */
export class ZookeeperAdmin implements AsyncDisposable {
  private constructor(readonly session: Session) {}

  /** @param login as in `user:password` */
  static async connect(port: number, login?: string): Promise<ZookeeperAdmin> {
    const session = await Session.begin(
      {
        clock: systemClock,
        tls: undefined,
        login: login === undefined ? undefined : { scheme: 'digest', secret: login },
        hosts: [{ host: '127.0.0.1', port }],
        timeoutMs: 10_000,
      },
      { onResumed: () => undefined, onExpired: () => undefined },
    );
    return new ZookeeperAdmin(session);
  }

  call<T>(request: Request<T>): Promise<T> {
    return this.session.call(request);
  }

  /** Lists all descendants of a znode. */
  async paths(folder: string): Promise<string[]> {
    const names = await this.call(getChildren(folder)).catch((error: unknown) => {
      // Deleted concurrently, or protected by an ACL.
      if (isRejection(error, Code.noNode) || isRejection(error, Code.noAuth)) return [];
      throw error;
    });
    const found = names.map((name) => `${folder}/${name}`);
    return [...found, ...(await Promise.all(found.map((path) => this.paths(path)))).flat()];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.session.close();
  }
}
