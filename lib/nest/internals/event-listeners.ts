/** Reads which events a method listens to from the private metadata of Nest's packages. */
import { isEventHandler } from './handler-metadata.js';

/** Each listener of an event is called. */
export interface ListenedEvent {
  /** Tells equal names of different emitters and transports apart. */
  readonly source: string;
  /** A string, a symbol, or the class of a CQRS event. */
  readonly event: unknown;
}

export function eventsOf(type: object, property: string, method: object): ListenedEvent[] {
  const emitted = listOf<{ readonly event: unknown }>('EVENT_LISTENER_METADATA', method);
  const patterns = isEventHandler(method) ? listOf('microservices:pattern', method) : [];
  const transport = String(Reflect.getMetadata('microservices:transport', method));
  const classes = property === 'handle' ? listOf('__eventsHandler__', type) : [];
  return [
    ...emitted.map(({ event }) => ({ source: 'emitter', event: comparable(event) })),
    ...patterns.map((pattern) => ({ source: `transport ${transport}`, event: comparable(pattern) })),
    ...classes.map((event) => ({ source: 'cqrs', event })),
  ];
}

function listOf<T>(key: string, target: object): T[] {
  return [Reflect.getMetadata(key, target) ?? []].flat() as T[];
}

function comparable(event: unknown): unknown {
  if (event instanceof RegExp) return String(event);
  return typeof event === 'object' ? JSON.stringify(event) : event;
}
