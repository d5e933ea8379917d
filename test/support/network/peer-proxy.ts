import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

const ETCD_SENDER = /^X-Server-From: (\w+)/im;

/** A proxy for a cluster member's peer port that can block other members. */
export class PeerProxy {
  /** Maps each socket to the id of the member that opened it. */
  private readonly open = new Map<Socket, string | undefined>();
  private isBlocked: (from: string | undefined) => boolean = () => false;
  private readonly server: Server = createServer((socket) => this.accept(socket));

  private constructor(
    private readonly target: number,
    private readonly sender: RegExp,
  ) {}

  /** @param sender captures the id of the sending member in a request */
  static async to(port: number, sender = ETCD_SENDER): Promise<PeerProxy> {
    const proxy = new PeerProxy(port, sender);
    await once(proxy.server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** Blocks the matching members, including their open connections. */
  block(isBlocked: (from: string | undefined) => boolean): void {
    this.isBlocked = isBlocked;
    for (const [socket, from] of this.open) if (isBlocked(from)) socket.destroy();
  }

  stop(): void {
    this.block(() => true);
    this.server.close();
  }

  private accept(socket: Socket): void {
    socket.on('error', () => undefined);
    socket.on('close', () => this.open.delete(socket));
    const onward = createConnection(this.target, '127.0.0.1').on('error', () => undefined);
    for (const end of [socket, onward]) end.setNoDelay(true);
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
