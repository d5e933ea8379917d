import { Connection, type SessionTicket } from '../../../lib/backends/zookeeper/client/connection.js';
import { Session } from '../../../lib/backends/zookeeper/client/session.js';
import { closeSession, getChildren, type Request } from '../../../lib/backends/zookeeper/client/requests.js';
import { Code, isRejection } from '../../../lib/backends/zookeeper/client/zookeeper-failure.js';
import { systemClock } from '../../../lib/common/clock.js';

/** Ends somebody's session, as an administrator, or a second connection by mistake, would. */
export async function endSession(port: number, ticket: SessionTicket): Promise<void> {
  const way = { clock: systemClock, tls: undefined, login: undefined };
  const listener = { onEvent: () => undefined, onAgreed: () => undefined, onEnd: () => undefined };
  const host = { host: '127.0.0.1', port };
  for (;;) {
    // a server drops the connection of whoever else comes in that name, and the other one comes back at once
    const connection = await Connection.open(host, way, ticket, 0n, 5_000, listener).catch(() => undefined);
    if (connection?.ticket.id === 0n) return connection.close(new Error('done'));
    await connection?.send(closeSession()).catch(() => undefined);
    connection?.close(new Error('once more'));
  }
}

/** Somebody who looks at a server, and does things there by hand. */
export class ZookeeperVisitor implements AsyncDisposable {
  private constructor(readonly session: Session) {}

  /** @param login as in `user:password` */
  static async connect(port: number, login?: string): Promise<ZookeeperVisitor> {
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
    return new ZookeeperVisitor(session);
  }

  call<T>(request: Request<T>): Promise<T> {
    return this.session.call(request);
  }

  /** All nodes below one. */
  async paths(folder: string): Promise<string[]> {
    const names = await this.call(getChildren(folder)).catch((error: unknown) => {
      // gone meanwhile, or private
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
