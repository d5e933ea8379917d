import type { Socket } from 'node:net';
import { TcpProxy } from './tcp-proxy.js';

const ETCD_SENDER = /^X-Server-From: (\w+)/im;

/** A proxy for a cluster member's peer port that can block other members. */
export class PeerProxy extends TcpProxy {
  /** Maps each socket to the id of the member that opened it. */
  private readonly open = new Map<Socket, string | undefined>();
  private isBlocked: (from: string | undefined) => boolean = () => false;

  private constructor(
    target: number,
    private readonly sender: RegExp,
  ) {
    super(target);
  }

  /** @param sender captures the id of the sending member in a request */
  static to(port: number, sender = ETCD_SENDER): Promise<PeerProxy> {
    return new PeerProxy(port, sender).listen();
  }

  /** Blocks the matching members, including their open connections. */
  block(isBlocked: (from: string | undefined) => boolean): void {
    this.isBlocked = isBlocked;
    for (const [socket, from] of this.open) if (isBlocked(from)) socket.destroy();
  }

  protected join(socket: Socket, onward: Socket): void {
    socket.on('close', () => this.open.delete(socket));
    onward.on('close', () => socket.destroy()).pipe(socket);
    socket.on('close', () => onward.destroy());
    this.open.set(socket, undefined);
    // a connection that was a probe first may carry messages later
    socket.on('data', (chunk: Buffer) => {
      const from = this.sender.exec(chunk.toString('latin1'))?.[1] ?? this.open.get(socket);
      this.open.set(socket, from);
      if (this.isBlocked(from)) socket.destroy();
      else onward.write(chunk);
    });
  }
}
