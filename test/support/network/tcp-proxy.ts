import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Socket } from 'node:net';

const HOST = '127.0.0.1';

/** The base of the test proxies. It accepts clients, and connects each one to the target port on loopback. */
export abstract class TcpProxy implements AsyncDisposable {
  /** Assigned by the system in `listen`. */
  port = 0;
  /** The number of clients so far. */
  accepted = 0;
  /** The open sockets of both sides. */
  protected readonly sockets = new Set<Socket>();
  private readonly listener;

  protected constructor(
    private target: number,
    allowHalfOpen = false,
  ) {
    this.listener = createServer({ allowHalfOpen }, (client) => {
      this.accepted++;
      const server = createConnection(this.target, HOST);
      for (const socket of [client, server]) {
        this.sockets.add(socket.setNoDelay(true));
        socket.on('error', () => undefined).on('close', () => this.sockets.delete(socket));
      }
      this.join(client, server);
    });
  }

  /** Starts accepting connections. After `stop`, it uses the same port again. */
  async listen(): Promise<this> {
    if (!this.listener.listening) await once(this.listener.listen(this.port, HOST), 'listening');
    this.port = (this.listener.address() as AddressInfo).port;
    return this;
  }

  /** Leads new connections to another server, as a DNS name does after a failover. */
  redirectTo(port: number): void {
    this.target = port;
  }

  /** Closes all connections and refuses new ones. */
  async stop(): Promise<void> {
    this.closeConnections();
    if (this.listener.listening) await once(this.listener.close(), 'close');
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  protected closeConnections(): void {
    for (const socket of this.sockets) socket.destroy();
  }

  /** Forwards the data of one connection, and decides when its sockets close. */
  protected abstract join(client: Socket, server: Socket): void;
}
