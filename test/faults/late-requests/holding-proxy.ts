import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

/** Limits the wait for a server that ignores the held bytes. */
const RESPONSE_WAIT_MS = 1_000;

/** Holds one request of any protocol, and those behind it on its connection, even after its client has left. */
export class HoldingProxy extends TcpProxy {
  private untilHold = Infinity;
  private disconnects = false;
  private held: { readonly server: Socket; readonly chunks: Buffer[] } | undefined;

  static to(port: number): Promise<HoldingProxy> {
    return new HoldingProxy(port, true).listen();
  }

  /**
   * @param nth counts the chunks of all clients from now on, starting at 1
   * @param disconnects whether to close the client's side of that connection at once
   */
  hold(nth: number, disconnects: boolean): void {
    this.untilHold = nth;
    this.disconnects = disconnects;
  }

  /** Holds no further connection, and returns whether it has one. */
  disarm(): boolean {
    this.untilHold = Infinity;
    return this.held !== undefined;
  }

  /** Resolves when the server has responded. */
  async deliver(): Promise<void> {
    const { server, chunks = [] } = this.held ?? {};
    this.held = undefined;
    if (!server?.writable) return;
    const response = new Promise((resolve) => {
      server.once('data', resolve);
    });
    server.write(Buffer.concat(chunks));
    await Promise.race([response, sleep(RESPONSE_WAIT_MS)]);
  }

  protected join(client: Socket, server: Socket): void {
    client.on('data', (chunk: Buffer) => {
      if (--this.untilHold === 0) {
        this.held = { server, chunks: [] };
        if (this.disconnects) client.destroy();
      }
      if (this.held?.server === server) this.held.chunks.push(chunk);
      else server.write(chunk);
    });
    client.on('end', () => client.destroy());
    server.on('data', (chunk) => void (client.writable && client.write(chunk)));
    server.on('close', () => client.destroy());
  }
}
