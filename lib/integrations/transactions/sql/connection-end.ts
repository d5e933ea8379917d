/** Detects the end of a driver's connection, without sending anything on it. */
import { errorMonitor, type EventEmitter } from 'node:events';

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
