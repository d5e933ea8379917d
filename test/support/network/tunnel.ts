import type { Socket } from 'node:net';
import { TcpProxy } from './tcp-proxy.js';

/** A TCP proxy that can simulate a partition: connections stay open but all data is dropped. */
export class Tunnel extends TcpProxy {
  private readonly dropped = new WeakSet<Socket>();
  private isCut = false;

  static to(port: number): Promise<Tunnel> {
    return new Tunnel(port).listen();
  }

  cut(): void {
    this.isCut = true;
  }

  /** Silences the existing connections, as a NAT does when it forgets them. New ones work. */
  dropSilently(): void {
    for (const socket of this.sockets) this.dropped.add(socket);
  }

  /** Ends the partition and closes the existing connections, whose data was lost. */
  heal(): void {
    this.isCut = false;
    this.closeConnections();
  }

  protected join(client: Socket, server: Socket): void {
    this.forward(client, server);
    this.forward(server, client);
  }

  private forward(from: Socket, to: Socket): void {
    from.on('data', (bytes) => this.isCut || this.dropped.has(from) || to.write(bytes));
    from.on('close', () => this.dropped.has(from) || to.destroy());
  }
}
