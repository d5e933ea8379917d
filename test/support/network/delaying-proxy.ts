import type { Socket } from 'node:net';
import { TcpProxy } from './tcp-proxy.js';

/** A TCP proxy that can hold requests and deliver them after their sender has disconnected. */
export class DelayingProxy extends TcpProxy {
  private held: { readonly to: Socket; readonly bytes: Buffer }[] | undefined;

  static to(port: number): Promise<DelayingProxy> {
    return new DelayingProxy(port, true).listen();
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

  protected join(client: Socket, server: Socket): void {
    client.on('data', (bytes: Buffer) => {
      if (this.held) this.held.push({ to: server, bytes });
      else server.write(bytes);
    });
    server.on('data', (bytes) => void (client.writable && client.write(bytes)));
    server.on('close', () => client.destroy());
  }
}
