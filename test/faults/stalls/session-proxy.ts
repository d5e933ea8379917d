import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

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
export class SessionProxy implements AsyncDisposable {
  private readonly links = new Set<Link>();
  private forwards: Forwarding = 'all';

  private constructor(private readonly listener: Server) {}

  static async to(port: number): Promise<SessionProxy> {
    const listener = createServer({ noDelay: true });
    const proxy = new SessionProxy(listener);
    listener.on('connection', (client) =>
      proxy.join(client, createConnection({ port, host: '127.0.0.1', noDelay: true })),
    );
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    return (this.listener.address() as AddressInfo).port;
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
    this.closeAll();
  }

  /** Lets new connections work. The others stay open and unresponsive, as after a failover. */
  heal(): void {
    this.forwards = 'all';
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.closeAll();
    await once(this.listener.close(), 'close');
  }

  private closeAll(): void {
    for (const { client, server } of this.links) for (const socket of [client, server]) socket.destroy();
  }

  private join(client: Socket, server: Socket): void {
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
      socket.on('error', () => undefined);
      socket.on('close', () => client.destroyed && server.destroyed && this.links.delete(link));
    }
  }
}
