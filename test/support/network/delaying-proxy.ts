import { once } from 'node:events';
import { createConnection, createServer, type Server, type Socket } from 'node:net';

/** A TCP proxy that can hold requests and deliver them after their sender has disconnected. */
export class DelayingProxy implements AsyncDisposable {
  private held: { readonly to: Socket; readonly bytes: Buffer }[] | undefined;
  private readonly sockets = new Set<Socket>();

  private constructor(
    private readonly server: Server,
    readonly port: number,
  ) {}

  static async to(port: number): Promise<DelayingProxy> {
    const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const address = server.address();
    if (typeof address !== 'object' || address === null) throw new Error('no address');
    const proxy = new DelayingProxy(server, address.port);
    server.on('connection', (near) => proxy.connect(near, port));
    return proxy;
  }

  /** Starts holding the requests of all clients. */
  hold(): void {
    this.held ??= [];
  }

  get isHolding(): boolean {
    return (this.held?.length ?? 0) > 0;
  }

  /** Forwards new requests again. Returns a function that delivers the held ones. */
  open(): () => void {
    const held = this.held ?? [];
    this.held = undefined;
    return () => held.forEach(({ to, bytes }) => to.write(bytes));
  }

  /** Disconnects the clients and keeps the server's connections open. */
  hangUp(): void {
    for (const socket of this.sockets) if (socket.localPort === this.port) socket.destroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    this.server.close();
    await once(this.server, 'close');
  }

  private connect(near: Socket, port: number): void {
    const far = createConnection(port, '127.0.0.1');
    for (const socket of [near, far]) {
      this.sockets.add(socket);
      socket.on('error', () => undefined);
    }
    near.on('data', (bytes) => {
      if (this.held) this.held.push({ to: far, bytes });
      else far.write(bytes);
    });
    far.on('data', (bytes) => void (near.writable && near.write(bytes)));
    far.on('close', () => near.destroy());
  }
}
