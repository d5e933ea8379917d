/** Detects the end of a driver's connection, without sending anything on it. */
import { errorMonitor, type EventEmitter } from 'node:events';
import { Socket } from 'node:net';

/** Drivers emit `error` on a connection only when it is unusable. A monitor does not count as handling it. */
const EVENTS = ['end', 'close', errorMonitor];

/** Returns a function that stops listening, or undefined if the connection emits no events. */
export function onConnectionEnd(connection: unknown, listener: () => void): (() => void) | undefined {
  const emitter = connection as EventEmitter | undefined;
  if (typeof emitter?.on !== 'function' || typeof emitter.off !== 'function') return undefined;
  for (const event of EVENTS) emitter.on(event, listener);
  return () => {
    for (const event of EVENTS) emitter.off(event, listener);
  };
}

/**
 * Finds the socket of a library that hides its driver's connection: the only one to which `send` writes before it
 * returns. No other code can run meanwhile.
 */
export function findSocket<R>(send: () => R): { readonly result: R; readonly socket: Socket | undefined } {
  const { prototype } = Socket;
  const descriptor = Reflect.getOwnPropertyDescriptor(prototype, 'write');
  const write = Reflect.get(prototype, 'write') as (this: Socket, ...args: unknown[]) => boolean;
  const sockets = new Set<Socket>();
  Reflect.set(prototype, 'write', function (this: Socket, ...args: unknown[]) {
    const isStandardStream = 'fd' in this;
    if (!isStandardStream) sockets.add(this);
    return write.apply(this, args);
  });
  try {
    const result = send();
    return { result, socket: sockets.size === 1 ? [...sockets][0] : undefined };
  } finally {
    if (descriptor) Reflect.defineProperty(prototype, 'write', descriptor);
    else Reflect.deleteProperty(prototype, 'write');
  }
}
