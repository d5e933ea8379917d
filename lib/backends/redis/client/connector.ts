import type { Socket, SocketConnectOpts } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { frugalSocket } from '../../shared/connection/frugal-socket.js';
import { nextTick } from '../../../common/native-scheduling.js';

/** What ioredis makes of a URL and options, as far as it concerns a connection. */
interface Settings {
  readonly host?: string;
  readonly port?: number;
  readonly family?: number;
  readonly path?: string | null;
  readonly tls?: object;
  readonly disconnectTimeout?: number;
}

/** Makes the connections of a client, in place of ioredis' own connector, which cannot be told of our sockets. */
export class Connector {
  /** Of a connection that broke before the client listened to it. */
  firstError: Error | undefined;
  private connecting = false;
  private socket: Socket | undefined;

  constructor(private readonly settings: Settings) {}

  check(): boolean {
    return true;
  }

  async connect(): Promise<Socket> {
    this.connecting = true;
    // whoever asked for it may still change his mind in this turn
    await new Promise((resolve) => {
      nextTick(resolve);
    });
    if (!this.connecting) throw new Error('Connection is closed.');
    const socket = open(this.settings);
    socket.once('error', (error) => {
      this.firstError = error;
    });
    this.socket = socket;
    return socket;
  }

  disconnect(): void {
    this.connecting = false;
    const { socket } = this;
    if (!socket) return;
    const timer = setTimeout(() => socket.destroy(), this.settings.disconnectTimeout);
    socket.on('close', () => clearTimeout(timer));
    socket.end();
  }
}

function open({ host, port, family, path, tls }: Settings): Socket {
  const address = path ? { path } : { host, port, family };
  return tls
    ? connectSecurely({ ...address, ...tls } as object)
    : frugalSocket().connect(address as SocketConnectOpts);
}
