import { Socket, type SocketConstructorOpts } from 'node:net';

/** What is longer comes in pieces, as it may from any socket. */
const BUFFER_BYTES = 64 * 1024;
/** So many bytes are copied one by one in less time than it takes to call on the engine for it. */
const FEW_BYTES = 256;

/**
 * A socket that is not connected yet, and reads into one buffer, which it keeps. Node would else take 64 KB for each reply,
 * and give most of it back (ADR 15). Not for TLS, which reads in its own way.
 */
export function frugalSocket(): Socket {
  const buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  const callback = (size: number): boolean => {
    // whoever listens may keep parts of it
    socket.emit('data', copyOf(buffer, size));
    return true;
  };
  const socket = new Socket({ onread: { buffer, callback } } as SocketConstructorOpts);
  return socket;
}

function copyOf(buffer: Buffer, size: number): Buffer {
  const copy = Buffer.allocUnsafe(size);
  if (size > FEW_BYTES) buffer.copy(copy, 0, 0, size);
  else for (let at = 0; at < size; at++) copy[at] = buffer[at] as number;
  return copy;
}
