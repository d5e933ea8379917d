/** The use of grpc-js's undocumented members, covered by a canary test. */
import type { Socket } from 'node:net';
import type { ChannelCredentials } from '@grpc/grpc-js';

/**
 * Returns credentials whose sockets are destroyed when `signal` aborts. Closing a channel leaves a socket open for as
 * long as its TLS or HTTP/2 handshake is unanswered. Has no effect on releases of grpc-js without secure connectors.
 *
 * @param onSocket called with each connected socket, before its handshakes
 */
export function closingSocketsOn(
  signal: AbortSignal,
  credentials: ChannelCredentials,
  onSocket: (socket: Socket) => void,
): ChannelCredentials {
  if (typeof credentials._createSecureConnector !== 'function') return credentials;
  const sockets = new Set<Socket>();
  signal.addEventListener('abort', () => sockets.forEach((socket) => socket.destroy()));
  const closing = Object.create(credentials) as ChannelCredentials;
  closing._createSecureConnector = (...args) => {
    const connector = credentials._createSecureConnector(...args);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => {
      if (signal.aborted) {
        socket.destroy();
        return Promise.reject(new Error('the channel is closed'));
      }
      sockets.add(socket.once('close', () => sockets.delete(socket)));
      onSocket(socket);
      return connect(socket);
    };
    return connector;
  };
  return closing;
}
