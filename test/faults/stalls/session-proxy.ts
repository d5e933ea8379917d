import type { Socket } from 'node:net';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

/** `greeting` forwards only the bytes that a server sends unprompted. */
type Forwarding = 'all' | 'greeting' | 'nothing';

interface Link {
  readonly client: Socket;
  readonly server: Socket;
  forwards: Forwarding;
}

/**
 * Counts one instance's sessions on a server of any kind. The server sees the end of the stream when a client leaves,
 * and the session counts until the server has closed its side too.
 */
export class SessionProxy extends TcpProxy {
  private readonly links = new Set<Link>();
  private forwards: Forwarding = 'all';

  static to(port: number): Promise<SessionProxy> {
    return new SessionProxy(port).listen();
  }

  /** Excludes a closed connection that the server has never answered, such as one in a paused server's backlog. */
  get sessions(): number {
    return [...this.links].filter(({ client, server }) => !client.destroyed || server.bytesRead > 0).length;
  }

  /** Drops the data of all connections. */
  silence(): void {
    this.forwards = 'nothing';
    for (const link of this.links) link.forwards = 'nothing';
  }

  /** Closes all connections, and lets new ones get no further than the server's greeting. */
  stallLogins(): void {
    this.forwards = 'greeting';
    this.closeConnections();
  }

  /** Lets new connections work. The others stay open and unresponsive, as after a failover. */
  heal(): void {
    this.forwards = 'all';
  }

  protected join(client: Socket, server: Socket): void {
    const link: Link = { client, server, forwards: this.forwards };
    this.links.add(link);
    client.on('data', (bytes) => {
      if (link.forwards === 'all') server.write(bytes);
      else link.forwards = 'nothing';
    });
    server.on('data', (bytes) => link.forwards !== 'nothing' && client.writable && client.write(bytes));
    client.on('close', () => server.end());
    server.on('close', () => link.forwards === 'all' && client.destroySoon());
    for (const socket of [client, server]) {
      socket.on('close', () => client.destroyed && server.destroyed && this.links.delete(link));
    }
  }
}
