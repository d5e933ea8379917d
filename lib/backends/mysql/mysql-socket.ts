import { Socket } from 'node:net';
import { frugalSocket } from '../shared/connection/frugal-socket.js';

/** What mysql2 makes of a URL and options, as far as it concerns a connection. */
interface Settings {
  readonly host: string;
  readonly port: number;
  readonly socketPath?: string;
  readonly ssl?: unknown;
  readonly enableKeepAlive?: boolean;
  readonly keepAliveInitialDelay?: number;
}

/** Opens the connections of a pool as mysql2 does, but lets them read into one buffer where they are not for TLS. */
export function openSocket({ config }: { readonly config: Settings }): Socket {
  const { host, port, socketPath, ssl, enableKeepAlive, keepAliveInitialDelay } = config;
  const socket = ssl ? new Socket() : frugalSocket();
  if (socketPath) return socket.connect(socketPath);
  socket.setNoDelay(true);
  socket.setKeepAlive(enableKeepAlive, keepAliveInitialDelay);
  return socket.connect(port, host);
}
