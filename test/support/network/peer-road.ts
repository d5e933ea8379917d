import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

/** By which the other members of etcd reach one of them; each request says in a header whose it is. */
export class PeerRoad {
  /** With the id of the member that opened it. */
  private readonly open = new Map<Socket, string | undefined>();
  private isBarred: (from: string | undefined) => boolean = () => false;
  private readonly server: Server = createServer((socket) => this.take(socket));

  private constructor(private readonly target: number) {}

  static async to(port: number): Promise<PeerRoad> {
    const road = new PeerRoad(port);
    await once(road.server.listen(0, '127.0.0.1'), 'listening');
    return road;
  }

  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** From now on these members do not come through. */
  bar(isBarred: (from: string | undefined) => boolean): void {
    this.isBarred = isBarred;
    for (const [socket, from] of this.open) if (isBarred(from)) socket.destroy();
  }

  stop(): void {
    this.bar(() => true);
    this.server.close();
  }

  private take(socket: Socket): void {
    socket.on('error', () => undefined);
    socket.on('close', () => this.open.delete(socket));
    const onward = createConnection(this.target, '127.0.0.1').on('error', () => undefined);
    onward.on('close', () => socket.destroy()).pipe(socket);
    socket.on('close', () => onward.destroy());
    this.open.set(socket, undefined);
    // a connection that was a probe first may carry messages later
    socket.on('data', (chunk: Buffer) => {
      const from = /^X-Server-From: (\w+)/im.exec(chunk.toString('latin1'))?.[1] ?? this.open.get(socket);
      this.open.set(socket, from);
      if (this.isBarred(from)) socket.destroy();
      else onward.write(chunk);
    });
  }
}
