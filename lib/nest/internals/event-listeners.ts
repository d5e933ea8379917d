/** Reads which events a method listens to from the private metadata of Nest's packages. */
import { isEventHandler } from './handler-metadata.js';

/** The kind of parameter that `@Payload` declares. */
const PAYLOAD = '3';

/** The decorated parameters of a handler, keyed by `kind:index`. */
type Parameters = Readonly<Record<string, { readonly index: number; readonly data?: unknown }>>;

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

/**
 * Describes the value that a parameter decorator passes at a position: `0` for the payload, as in a handler without such
 * decorators, and `0.id` for `@Payload('id')`. Undefined if the parameter has no decorator.
 */
export function messageArgumentOf(type: object, property: string, position: number): string | undefined {
  const parameters = (Reflect.getMetadata('__routeArguments__', type, property) ?? {}) as Parameters;
  const found = Object.entries(parameters).find(([, { index }]) => index === position);
  if (!found) return undefined;
  const [key, { data }] = found;
  const [kind] = key.split(':');
  const source = kind === PAYLOAD ? '0' : `parameter ${kind}`;
  if (data === undefined) return source;
  return `${source}.${typeof data === 'string' ? data : String(comparable(data))}`;
}

function listOf<T>(key: string, target: object): T[] {
  return [Reflect.getMetadata(key, target) ?? []].flat() as T[];
}

function comparable(event: unknown): unknown {
  if (event instanceof RegExp) return String(event);
  return typeof event === 'object' ? JSON.stringify(event) : event;
}
